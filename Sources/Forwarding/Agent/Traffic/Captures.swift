// SPDX-License-Identifier: Apache-2.0
import Datapath
import Glibc
import Linux
import Synchronization
import Topology

/// A frame that passed a port.
package struct CapturedFrame: Sendable {
    /// Since the Unix epoch, by the clock of the host that saw it.
    package var microseconds: UInt64
    /// Whether it entered the port's device.
    package var isInward: Bool
    package var bytes: [UInt8]
}

/// The captures of a host. Each is a pair of mirrors that aren't stored, and ends when nobody collects its frames.
package final class Captures: Sendable {
    /// Frames that wait for their collector.
    package struct Batch: Sendable {
        package var frames: [CapturedFrame] = []
        /// Frames of the capture before these.
        package var start = 0
        /// All frames so far that found no room.
        package var lost: UInt64 = 0
    }
    private struct Capture {
        let port: PortPath
        var ends: UInt64 = 0
        var batch = Batch()
        var bytes = 0
    }

    package static let most = (inAll: 16, ofTenant: 4)
    /// The limit in each direction. More would crowd out the packets that wait for a decision.
    package static let kilobits: UInt32 = 20_000
    private static let mostBytes = 2 << 20
    package static let leaseNanoseconds: UInt64 = 3_000_000_000

    private let captures = Mutex<[UInt32: Capture]>([:])
    /// Called when a capture begins. It must not block.
    package let onBegin = Hook<@Sendable () -> Void>()

    package init() {}

    /// Begins a capture or prolongs it. Returns `nil` at a limit.
    ///
    /// - Parameter received: the number of frames that the collector has. Others stay, in case the answer is lost.
    package func collect(_ id: UInt32, at port: PortPath, received: Int, now: UInt64) -> Batch? {
        captures.withLock { captures in
            if captures[id] == nil {
                // Operators and tenants each have these limits.
                let rivals = captures.filter { ($0.key ^ id) & Mirror.operatorCaptureBit == 0 && $0.value.ends > 0 }
                let own = rivals.values.count { $0.port.device.tenant == port.device.tenant }
                guard rivals.count < Self.most.inAll, own < Self.most.ofTenant else { return nil }
                captures[id] = Capture(port: port, batch: Batch(start: received))
                onBegin.closure?()
            }
            guard var capture = captures[id], capture.port == port else { return nil }
            let done = min(capture.batch.frames.count, max(0, received - capture.batch.start))
            capture.batch.frames.removeFirst(done)
            capture.batch.start += done
            capture.bytes = capture.batch.frames.reduce(0) { $0 + $1.bytes.count }
            capture.ends = now + Self.leaseNanoseconds
            captures[id] = capture
            return capture.batch
        }
    }

    /// The capture counts toward no limit from now on, and the next ``expire(now:)`` removes it.
    package func end(_ id: UInt32) { captures.withLock { $0[id]?.ends = 0 } }

    /// Ends the captures that nobody collects, and returns the others.
    package func expire(now: UInt64) -> Set<UInt32> {
        captures.withLock { captures in
            captures = captures.filter { $0.value.ends > now }
            return Set(captures.keys)
        }
    }

    package func addingMirrors(to topology: Topology) -> Topology {
        var topology = topology
        let ports: [UInt32: PortPath] = captures.withLock { $0.mapValues(\.port) }
        for (id, port) in ports {
            for isInward in [true, false] {
                var mirror = Mirror(
                    path: Self.mirror(id, at: port, isInward: isInward), target: .capture(id, isInward: isInward))
                let isOutside = port.name == "outside" && topology.ports[port] == nil
                let sources = isOutside ? topology.ports(of: port.device).map(\.path).filter(\.isOutside) : [port]
                mirror.sources = Set(sources.map { "\($0.device.name)/\($0.name)" })
                mirror.direction = isInward ? .in : .out
                mirror.limit = .init(kilobits: Self.kilobits)
                topology.mirrors[mirror.path] = mirror
            }
        }
        return topology
    }

    package static func mirror(_ id: UInt32, at port: PortPath, isInward: Bool) -> DevicePath {
        DevicePath(tenant: port.device.tenant, name: "capture \(id) \(isInward ? "in" : "out")")
    }

    static func cookie(_ id: UInt32, isInward: Bool) -> UInt64 {
        UInt64(id) << 32 | (isInward ? 0x100 : 0) | ActionCookies.captured
    }

    func note(_ packet: borrowing UpcallPacket) {
        var time = timeval()
        gettimeofday(&time, nil)
        let id = UInt32(packet.cookie >> 32)
        let frame = CapturedFrame(
            microseconds: UInt64(clamping: time.tv_sec * 1_000_000 + time.tv_usec),
            isInward: packet.cookie & 0x100 != 0, bytes: Array(packet.bytes))
        captures.withLock { captures in
            if captures[id]?.bytes ?? 0 < Self.mostBytes {
                captures[id]?.bytes += frame.bytes.count
                captures[id]?.batch.frames.append(frame)
            } else {
                captures[id]?.batch.lost += 1
            }
        }
    }
}
