// SPDX-License-Identifier: Apache-2.0
import DequeModule
import Wire

/// Frames with very many copies, waiting to be sent between other packets. Each copy takes a system call, so one burst of
/// broadcasts to a thousand ports would stop the thread for a tenth of a second. Ingress ports take turns.
final class FloodQueue {
    /// A copy of a frame, with its actions.
    final class Flood {
        let program: Program
        var frame: FrameInHand
        private let memory: UnsafeMutableRawPointer

        init(_ program: Program, _ original: FrameInHand) {
            self.program = program.share()
            memory = .allocate(byteCount: UserspaceLimits.headroom + original.count + 16, alignment: 16)
            frame = original
            (frame.start, frame.headroom, frame.isQueued) = (
                memory + UserspaceLimits.headroom, UserspaceLimits.headroom, false
            )
            frame.start.copyMemory(from: original.start, byteCount: original.count)
        }

        deinit {
            program.free()
            memory.deallocate()
        }
    }

    private var waiting: [UInt32: (floods: Deque<Flood>, bytes: Int)] = [:]
    private var turns: Deque<UInt32> = []
    private var bytes = 0
    private(set) var dropped: UInt64 = 0

    var isEmpty: Bool { bytes == 0 }

    @inline(never)
    func add(_ program: Program, _ frame: FrameInHand) {
        let (port, size) = (frame.key.inPort, Self.size(program, frame))
        let own = waiting[port]?.bytes ?? 0
        // The last quarter is for ports that have nothing queued.
        let room = own == 0 ? UserspaceLimits.floodBytes : UserspaceLimits.floodBytes / 4 * 3
        guard bytes + size <= room, own < UserspaceLimits.floodBytesPerPort else { return dropped &+= 1 }
        if own == 0 { turns.append(port) }
        waiting[port, default: ([], 0)].floods.append(Flood(program, frame))
        waiting[port]?.bytes += size
        bytes += size
    }

    func next() -> Flood? {
        guard let port = turns.popFirst(), let flood = waiting[port]?.floods.popFirst() else { return nil }
        let size = Self.size(flood.program, flood.frame)
        bytes -= size
        waiting[port]?.bytes -= size
        if waiting[port]?.bytes == 0 { waiting[port] = nil } else { turns.append(port) }
        return flood
    }

    private static func size(_ program: Program, _ frame: FrameInHand) -> Int {
        frame.count + program.count * MemoryLayout<Program.Instruction>.stride
    }
}
