// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Synchronization

/// The disk of one host: a file system of its own that can run full, and whose syncs can hang.
///
/// The kernel asks this object before it runs an `fsync` of a process that ``start(_:)`` began. So the node is the same
/// program as on real hosts.
final class LabDisk: Sendable {
    /// Size of a disk that isn't full. It takes memory only for what is stored.
    private static let bytes: UInt64 = 1 << 30

    private let path: String
    /// The thread whose children's syncs are intercepted.
    private let parent: SerialThread
    private let listener: Int32
    /// The syncs that wait; `nil` while the disk doesn't hang.
    private let held = Mutex<[UInt64]?>(nil)

    /// Mounts an empty disk.
    init(at path: String) throws {
        self.path = path
        parent = try SerialThread("sel-disk")
        listener = Self.wait(on: parent) { cl_intercept_syncs() }
        guard listener >= 0 else {
            throw LabError(
                "\(SystemError(listener, "create per-host disks"))",
                "--disks needs seccomp notifications (Linux 5.5), which some containers don't provide: omit --disks"
            )
        }
        mkdir(path, 0o700)
        guard mount("disk", path, "tmpfs", 0, "mode=700,size=\(Self.bytes)") == 0 else {
            throw SystemError(errno, "mount \(path)")
        }
        _ = try NamedThread("sel-syncs") { [self] in answerSyncs() }
    }

    /// Runs a job that starts a process, which then uses this disk.
    func start(_ spawn: @escaping @Sendable () throws -> Int32) throws -> Int32 {
        try Self.wait(on: parent) { Result(catching: spawn) }.get()
    }

    /// Shrinks the disk to what it holds.
    func fill() throws {
        var status = statvfs()
        // A write between both calls makes the size too small.
        for _ in 0..<100 where statvfs(path, &status) == 0 {
            let used = UInt64(status.f_blocks - status.f_bfree) * UInt64(status.f_frsize)
            if resize(to: max(used, 1)) { return }
        }
        throw SystemError(errno, "shrink \(path)")
    }

    func hang() { held.withLock { $0 = $0 ?? [] } }

    /// Gives the disk its size back, and lets syncs return.
    func mend() throws {
        // An error means that the caller has ended.
        for call in held.withLock({ $0.take() }) ?? [] { _ = cl_continue_sync(listener, call) }
        guard resize(to: Self.bytes) else { throw SystemError(errno, "grow \(path)") }
    }

    func unmount() { umount2(path, Int32(MNT_DETACH)) }

    private func resize(to bytes: UInt64) -> Bool { mount(nil, path, nil, UInt(MS_REMOUNT), "size=\(bytes)") == 0 }

    private func answerSyncs() {
        while true {
            var call: UInt64 = 0
            let result = cl_next_sync(listener, &call)
            // ENOENT: a signal interrupted the caller meanwhile.
            if result == -EINTR || result == -ENOENT { continue }
            if result < 0 { return }
            let isHeld = held.withLock { $0?.append(call) != nil }
            if !isHeld { _ = cl_continue_sync(listener, call) }
        }
    }

    private static func wait<Value: Sendable>(on thread: SerialThread, _ job: @escaping @Sendable () -> Value) -> Value
    {
        let reply = BlockingPromise<Value>()
        thread.add { reply.put(job()) }
        return reply.take()
    }
}
