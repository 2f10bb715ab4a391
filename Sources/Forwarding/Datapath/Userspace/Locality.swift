// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux

/// Chooses the processor of a packet thread while packets arrive one by one.
///
/// The kernel wakes a sleeping thread on an idle processor if there is one. Waking that processor takes longer than all the rest of
/// a packet's processing. But the packet's sender is running already, and mostly waits for the answer. On the sender's processor
/// the thread can run as soon as the sender sleeps. So, while packets arrive one by one, the thread is kept on the processor that
/// they come from. It is released when they arrive in bursts, or when it has to wait for that processor.
///
/// Pure: the kernel's counters are passed in.
struct LocalityPolicy {
    /// Measurements of one tick.
    struct Sample {
        /// Times that packets woke the thread from sleep.
        var wakes: Int
        /// Packets that the thread read.
        var packets: Int
        /// Packets received by each processor, for the whole machine.
        var arrivals: [Int: UInt64]
        /// The processor that the thread runs on.
        var processor: Int
        /// Time that the thread was ready to run but had no processor, nanoseconds.
        var waited: UInt64
        /// Monotonic nanoseconds.
        var now: UInt64
    }
    enum Decision: Equatable {
        case stay
        case move(Int)
        case free
    }

    /// Fewest wakes in a tick that allow a decision.
    static let enoughWakes = 5
    /// More packets for each wake than this are a burst.
    static let packetsPerWake = 6
    /// Longest mean wait for the processor, nanoseconds. Waking an idle processor takes about as long.
    static let tolerableWait: UInt64 = 40_000
    private static let shortestPause: UInt64 = 1_000_000_000
    private static let longestPause: UInt64 = 60_000_000_000

    private(set) var isHeld = false
    private var freeUntil: UInt64 = 0
    private var pause = LocalityPolicy.shortestPause

    mutating func decide(_ sample: Sample) -> Decision {
        guard sample.wakes >= LocalityPolicy.enoughWakes,
            sample.packets <= sample.wakes * LocalityPolicy.packetsPerWake
        else { return release() }
        if isHeld, sample.waited / UInt64(sample.wakes) > LocalityPolicy.tolerableWait {
            // The processor is busy with other work. Each time, the next attempt is put off for longer.
            freeUntil = sample.now + pause
            pause = min(pause * 2, LocalityPolicy.longestPause)
            return release()
        }
        guard sample.now >= freeUntil else { return .stay }
        // If another processor received about one packet for each wake, those packets woke the thread.
        let elsewhere = sample.arrivals.filter { $0.key != sample.processor }
        if let most = elsewhere.max(by: { ($0.value, $1.key) < ($1.value, $0.key) }),
            most.value * 4 >= UInt64(sample.wakes) * 3
        {
            isHeld = true
            return .move(most.key)
        }
        if isHeld { return .stay }
        // The packets come from the thread's own processor.
        isHeld = true
        return .move(sample.processor)
    }

    mutating func release() -> Decision {
        guard isHeld else { return .stay }
        isHeld = false
        return .free
    }
}

/// Applies the policy to one packet thread. Must be created and used on that thread.
struct Locality: ~Copyable {
    private var policy = LocalityPolicy()
    private let arrivalsFile: Int32
    private let waitFile: Int32
    private var arrivals: [Int: UInt64] = [:]
    private var waited: UInt64 = 0
    private var destination: Int?

    /// Has no effect on a machine with one processor, or if the kernel doesn't publish the counters.
    init() {
        arrivalsFile = open("/proc/net/softnet_stat", O_RDONLY | O_CLOEXEC)
        waitFile = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC)
    }

    deinit {
        if arrivalsFile >= 0 { close(arrivalsFile) }
        if waitFile >= 0 { close(waitFile) }
    }

    var isHeld: Bool { policy.isHeld }

    /// Call this once a tick.
    mutating func tick(wakes: Int, packets: Int, now: UInt64) {
        // The counters are read only while there is something to decide. A decision needs two readings.
        guard arrivalsFile >= 0, waitFile >= 0, wakes >= LocalityPolicy.enoughWakes else {
            arrivals = [:]
            return carryOut(policy.release())
        }
        let before = (arrivals, waited)
        arrivals = Locality.arrivals(in: text(of: arrivalsFile))
        waited = Locality.wait(in: text(of: waitFile))
        guard !before.0.isEmpty, arrivals.count > 1 else { return }
        let processor = Int(cl_current_processor())
        // The kernel's counters have 32 bits.
        let change = arrivals.map { number, count in
            (number, UInt64(UInt32(truncatingIfNeeded: count &- (before.0[number] ?? count))))
        }
        carryOut(
            policy.decide(
                .init(
                    wakes: wakes, packets: packets, arrivals: Dictionary(change, uniquingKeysWith: { a, _ in a }),
                    processor: processor, waited: waited &- before.1, now: now)))
    }

    /// Whether the thread should move as soon as no packet arrives for a while. If it moved between packets, the sender would be
    /// running there. Then two threads would want one processor, and the scheduler would move the sender to the idle one at once.
    var wantsQuiet: Bool { destination != nil }

    /// Moves the thread, in a pause between packets.
    mutating func moveInQuiet() {
        if let processor = destination { cl_run_on(Int32(processor)) }
        destination = nil
    }

    /// Releases the thread at once, because packets arrive in bursts and it needs a processor of its own.
    mutating func letGo() { carryOut(policy.release()) }

    private mutating func carryOut(_ decision: LocalityPolicy.Decision) {
        switch decision {
        case .stay: break
        case .move(let processor): destination = processor
        case .free:
            destination = nil
            cl_run_anywhere()
        }
    }

    private func text(of file: Int32) -> String {
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        let count = pread(file, &buffer, buffer.count, 0)
        return String(decoding: buffer.prefix(max(0, count)), as: UTF8.self)
    }

    /// Packets received by each processor, from `/proc/net/softnet_stat`. Its columns are hexadecimal: the first is this count, the
    /// thirteenth the processor's number, if the kernel has it.
    static func arrivals(in text: String) -> [Int: UInt64] {
        var result: [Int: UInt64] = [:]
        for (line, row) in text.split(separator: "\n").enumerated() {
            let columns = row.split(separator: " ")
            guard let first = columns.first, let count = UInt64(first, radix: 16) else { continue }
            let number = columns.count > 12 ? Int(columns[12], radix: 16) ?? line : line
            result[number] = count
        }
        return result
    }

    /// Time spent waiting for a processor, nanoseconds, from `/proc/thread-self/schedstat`.
    static func wait(in text: String) -> UInt64 {
        let columns = text.split(separator: " ")
        return columns.count > 1 ? UInt64(columns[1]) ?? 0 : 0
    }
}
