// SPDX-License-Identifier: Apache-2.0
import CLinux
import Founding
import Glibc
import Linux

/// The right to run this host's node. During a rolling update two pods exist, and the new pod takes the lease from the old one.
///
/// The lease is a file lock, so it ends with its process. The successor connects to a socket; the holder stops its node, and sends
/// the descriptors of its helper processes, and then the lock. Pods of different versions must agree on these messages.
final class HostLease {
    private static let lockFile = ChartPod.runDirectory + "/pod.lock"
    private static let socket = ChartPod.runDirectory + "/pod.sock"
    /// Exists while the successor needs the ESP port for a socket of its own.
    private static let needsPortFile = ChartPod.runDirectory + "/pod.needs-port"
    private static let handoverMilliseconds: Int32 = 60_000

    /// Processes that only keep their three standard descriptors open, and would end with their pod. The key of a message is
    /// the index here, shifted by 16 bits, plus the helper's port argument.
    private static let helpers = [["sel-guard", "hold-guard"], keeper]
    private static let keeper = ["sel-keeper", "keep-tunnels"]
    private static let lockKey: Int32 = -1

    /// The descriptors of a helper process.
    struct Helper {
        fileprivate var key: Int32
        fileprivate var descriptors: [Descriptor]

        func start() throws {
            guard descriptors.count == 3, helpers.indices.contains(Int(key >> 16)) else { return }
            let arguments = helpers[Int(key >> 16)] + (key & 0xffff == 0 ? [] : ["\(key & 0xffff)"])
            _ = try Spawn(
                program: "/proc/self/exe", arguments: arguments, input: descriptors[0].number,
                output: descriptors[1].number, error: descriptors[2].number, ownSession: true
            ).start()
            withExtendedLifetime(descriptors) {}
        }
    }

    private let lock: Descriptor
    /// Readable when a successor waits.
    let listener: Descriptor

    private init(_ lock: Descriptor) throws { (self.lock, listener) = (lock, try UnixSocket.listen(at: Self.socket)) }

    static func takeIfFree() throws -> HostLease? {
        let file = open(lockFile, O_CREAT | O_RDWR | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw SystemError(errno, "open \(lockFile)") }
        let lock = Descriptor(file)
        return flock(file, LOCK_EX | LOCK_NB) == 0 ? try HostLease(lock) : nil
    }

    /// Takes the lease from its holder, if it has one.
    static func take(adoptsHelpers: Bool, needsESPPort: Bool) throws -> HostLease {
        if let lease = try takeIfFree() { return lease }
        if needsESPPort { close(open(needsPortFile, O_CREAT | O_CLOEXEC, 0o600)) }
        defer { unlink(needsPortFile) }
        let connection = try UnixSocket.connect(to: socket)
        var received: [Int32: [Descriptor]] = [:]
        var (key, number): (Int32, Int32) = (0, 0)
        while waitReadable(connection.number, timeoutMilliseconds: handoverMilliseconds),
            cl_receive_descriptor(connection.number, &key, &number) > 0, number >= 0
        {
            guard key == lockKey else {
                received[key, default: []].append(Descriptor(number))
                continue
            }
            for (key, held) in received where adoptsHelpers { try Helper(key: key, descriptors: held).start() }
            withExtendedLifetime((received, connection)) {}
            return try HostLease(Descriptor(number))
        }
        // The holder may have been terminating.
        usleep(200_000)
        if let lease = try takeIfFree() { return lease }
        throw NodeError("another pod runs this host's node, and doesn't hand it over", "delete that pod")
    }

    /// Passes the lease to the waiting successor. The caller has stopped its node, and drops the lease afterwards.
    ///
    /// - Returns: the descriptors that keep encrypted tunnels up if the successor fails.
    func handOver() -> Helper? {
        var tunnels: Helper?
        let connection = accept(listener.number, nil, nil)
        defer { close(connection) }
        for process in RunningProcess.all {
            let command = process.command
            guard let index = Self.helpers.firstIndex(where: { command.starts(with: $0) }) else { continue }
            let pidfd = cl_process(process.pid)
            defer { close(pidfd) }
            DroppedErrors.attempt("the next pod has to replace a helper process") {
                var helper = Helper(
                    key: Int32(index << 16) + Int32(command.last.flatMap { UInt16($0) } ?? 0), descriptors: [])
                for number in STDIN_FILENO...STDERR_FILENO {
                    let copy = try SystemError.check(
                        cl_copy_descriptor(pidfd, number), "copy a descriptor of \(command[0])")
                    helper.descriptors.append(Descriptor(copy))
                    try SystemError.check(
                        Int32(cl_send_descriptor(connection, helper.key, copy)), "send a descriptor of \(command[0])")
                }
                // The successor can't end a process of this pod to free the ESP port. The guard stays, in case the successor fails.
                guard command.starts(with: Self.keeper) else { return }
                if access(Self.needsPortFile, F_OK) != 0 { tunnels = helper }
                kill(process.pid, SIGKILL)
                waitReadable(pidfd, timeoutMilliseconds: 2000)
            }
        }
        cl_send_descriptor(connection, Self.lockKey, lock.number)
        return tunnels
    }
}
