// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Linux
import Topology
import Wire

/// Rate limits of machines and mirrors, enforced by meters. What a machine sends is metered on ingress, ahead of all outputs. What it
/// receives is metered on its own host, ahead of its port.
extension Agent {
    /// A meter of the datapath, as it was last set.
    struct Meter {
        var number: MeterNumber
        var specification: MeterSpecification
    }

    func removeMeters(_ unused: Set<MeterNumber>, _ control: inout Control) {
        for meter in unused.intersection(control.staleMeters) {
            DroppedErrors.unlessGone("a meter stays in the datapath") { try datapath.removeMeter(meter) }
        }
        control.staleMeters.removeAll(where: unused.contains)
    }

    /// Makes the meters that ports and mirrors here need. Call it before installing flows that use them. Unused meters stay until no flow uses them.
    ///
    /// - Returns: tags of the ports whose meters came or went.
    func reconcileMeters(_ control: inout Control) -> Set<Tag> {
        control.meterProblem = nil
        var wanted: [MeterUse: MeterSpecification] = [:]
        for path in control.numbers.keys {
            guard let quality = control.topology.ports[path].map(control.topology.quality), !quality.isEmpty else {
                continue
            }
            for (direction, limit) in [(Epoch.Direction.egress, quality.egress), (.ingress, quality.ingress)] {
                guard let limit else { continue }
                wanted[.port(path, direction)] = MeterSpecification(
                    kilobits: limit.kilobits, burst: limit.effectiveBurst)
            }
        }
        for mirror in control.topology.mirrors.values where mirror.isEnabled {
            if let limit = mirror.limit {
                wanted[.mirror(mirror.path)] = MeterSpecification(
                    kilobits: limit.kilobits, burst: limit.effectiveBurst)
            }
        }
        var changed: Set<Tag> = []
        for (use, meter) in control.meters where wanted[use] == nil {
            control.staleMeters.append(meter.number)
            control.meters[use] = nil
            changed.formUnion(use.tags)
        }
        // The kernel stores meters in a small table by number, so numbers must lie close together. Meters of an earlier run are overwritten
        // when their numbers are used.
        var taken = Set(control.meters.values.map(\.number)).union(control.staleMeters)
        var next: UInt32 = 1
        for (use, specification) in wanted where control.meters[use]?.specification != specification {
            while taken.contains(MeterNumber(next)) { next += 1 }
            let number = control.meters[use]?.number ?? MeterNumber(next)
            do {
                try datapath.setMeter(number, specification)
                if control.meters[use] == nil { changed.formUnion(use.tags) }
                control.meters[use] = Meter(number: number, specification: specification)
                taken.insert(number)
            } catch { control.meterProblem = "\(use): its rate limit isn't enforced: \(error)" }
        }
        return changed
    }
}

/// The purpose of a meter.
package enum MeterUse: Hashable, Sendable, CustomStringConvertible {
    /// Traffic that a port's machine sends, or receives.
    case port(PortPath, Epoch.Direction)
    /// Copies of a mirror.
    case mirror(DevicePath)

    package var description: String {
        switch self {
        case .port(let path, _): path.description
        case .mirror(let path): "mirror \(path)"
        }
    }

    /// Tags of the flows that use the meter.
    fileprivate var tags: Set<Tag> {
        switch self {
        case .port(let path, _): [.port(path)]
        case .mirror(let path): [.mirror(path)]
        }
    }
}
