// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// A copy of a packet for a mirror's target.
package struct MirrorCopy: Sendable, Equatable {
    /// Destination of a copy.
    package enum Destination: Sendable, Equatable {
        /// A port, like any output.
        case port(Verdict.Destination)
        /// A host outside, as configured in the mirror.
        case outside(Mirror.Target)
    }
    package var destination: Destination
    /// Index in ``Verdict/headers``.
    package var header: Int32
    package var mirror: DevicePath
    /// Number of bytes to copy; 0: all.
    package var length: UInt16
    /// Whether the mirror has a rate limit.
    package var isLimited: Bool
    /// Sampling: one packet in this many is copied.
    package var sample: UInt32
    /// The port where the packet arrived; `nil`: a device made it.
    package var ingress: PortIndex?
    var share = Mirror.Share.tenant
}

/// Mirrors. Packets are copied with the headers that they have at that point. On arrival they are copied before the port's filters,
/// so that dropped packets are copied too. Decisions never depend on mirrors.
extension Simulator {
    /// Maximum number of copies of one packet, for each ``Mirror/Share``.
    private static let mostCopies = 16

    /// Copies a packet that enters a device by a port.
    ///
    /// - Parameter isDetour: whether the packet is on its way through a service. Flow records don't count it there.
    mutating func mirrorArrival(_ index: Int32, _ port: InPlace<PortRecord>, isDetour: Bool = false) {
        if let list = fabric.tables.mirrors.inward[index] {
            mirror(list, index, at: index, device: port, isDetour: isDetour)
        }
        let ofDevice =
            port.isRouter ? fabric.tables.mirrors.ofRouter[port.device] : fabric.tables.mirrors.ofBridge[port.device]
        if let list = ofDevice { mirror(list, index, at: index, device: port, isDetour: isDetour) }
    }

    /// Notes which mirrors saw the packet before it went through a service, so that none records it twice.
    mutating func noteRecorded(_ index: Int32, _ port: InPlace<PortRecord>) {
        if fabric.tables.mirrors.isEmpty { return }
        current.recorded =
            (fabric.tables.mirrors.inward[index] ?? []) + (fabric.tables.mirrors.ofBridge[port.device] ?? [])
    }

    /// Copies a packet that leaves a device by a port.
    ///
    /// - Parameter isDetour: see ``mirrorArrival(_:_:isDetour:)``.
    mutating func mirrorDeparture(_ index: Int32, from: Int32, _ port: InPlace<PortRecord>, isDetour: Bool = false) {
        if let list = fabric.tables.mirrors.outward[index] {
            mirror(list, from, at: index, device: port, isDetour: isDetour)
        }
    }

    private mutating func mirror(
        _ list: [Int32], _ inPort: Int32, at index: Int32, device port: InPlace<PortRecord>, isDetour: Bool
    ) {
        let device = port.isRouter ? routerRecords[Int(port.device)].tag : bridgeRecords[Int(port.device)].tag
        current.ruleSteps &+= 8 * list.count
        for place in list where current.ruleSteps <= maxRuleSteps {
            let entry = fabric.tables.mirrors.entries[Int(place)]
            depend(on: entry.tag)
            // Flow records count a packet once, wherever it passes.
            if entry.mirror.target.isRecord,
                isDetour || current.recorded.contains(place)
                    || verdict.copies.contains(where: { $0.mirror == entry.mirror.path })
            {
                continue
            }
            if let program = entry.program {
                let place = FilterContext(inPort: inPort, outPort: inPort == index ? -1 : index, device: device)
                guard anyHolds(program.view, place) else { continue }
            }
            guard let destination = destination(of: entry) else { continue }
            let share = entry.mirror.share
            guard verdict.copies.count(where: { $0.share == share }) < Simulator.mostCopies else {
                current.lostCopies += 1
                continue
            }
            if isTracing {
                let what = entry.mirror.target.isRecord ? "recorded for" : "copied to"
                let sample = entry.mirror.effectiveSample
                note(
                    "mirror", Int(index),
                    "\(what) \(entry.mirror.target) by mirror \(entry.mirror.path)\(sample > 1 ? ", one packet in \(sample)" : "")"
                )
            }
            verdict.copies.append(
                MirrorCopy(
                    destination: destination, header: headerNow(), mirror: entry.mirror.path,
                    length: entry.mirror.length ?? 0, isLimited: entry.mirror.limit != nil,
                    sample: entry.mirror.effectiveSample, ingress: ingress, share: share))
        }
    }

    /// Destination of a mirror's copies; `nil` while its target can't be reached, so that the mirror costs nothing.
    private mutating func destination(of entry: MirrorTable.Entry) -> MirrorCopy.Destination? {
        if entry.target < 0 { return .outside(entry.mirror.target) }
        let port = portRecords[Int(entry.target)]
        depend(on: port.tag)
        // A copy that leaves by a service's port would return as a port's traffic.
        guard port.isEnabled, !port.isServicePort else { return nil }
        guard isReached(port) else { return nil }
        if port.side != .machine, threatToHosts(at: port.side) != nil { return nil }
        return .port(
            port.attachment == .local
                ? .local(PortIndex(entry.target)) : .remote(HostIndex(port.host), key: port.tunnelKey))
    }

    /// Whether packets to a machine's port reach its interface, as far as is known.
    mutating func isReached(_ port: InPlace<PortRecord>) -> Bool {
        switch port.attachment {
        case .none, .peer: return false
        case .local: return true
        case .remote:
            guard port.host >= 0 else { return false }
            let host = fabric.hosts[Int(port.host)]
            depend(on: host.tag)
            depend(on: .path(host: host.tag))
            return host.isReachable && state.canReach(host.tag)
        }
    }
}
