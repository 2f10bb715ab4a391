// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Something whose MTU a host reports to the others.
package enum MTUSubject {
    /// The interface of one of its ports.
    case port(Tag)
    /// The tunnels by which another host sends to it.
    case tunnel(from: Tag, to: Tag)

    fileprivate var key: HealthKey {
        switch self {
        case .port(let port): HealthKey(pool: port, member: Tag.mtuMember)
        case .tunnel(let sender, let receiver): HealthKey(pool: receiver, member: mix(sender.bits, Tag.mtuMember))
        }
    }
}

/// MTU reports travel as the `detail` of health rows, which nodes of all versions replicate.
extension StateTable {
    /// A report expires unless it is repeated. `nil` withdraws it.
    package func report(_ mtu: Int32?, of subject: MTUSubject, now: UInt64, newEntries: inout NewLogEntries) {
        let value = MemberHealth(isUp: true, .answered, detail: UInt16(clamping: mtu ?? 0), since: 0)
        _ = healths.learn(subject.key, value, now: now, &newEntries)
    }

    package func reportedMTU(_ subject: MTUSubject) -> Int32? {
        healths[subject.key].flatMap { $0.detail == 0 ? nil : Int32($0.detail) }
    }

    package func reportedPortMTUs() -> [Tag: Int32] {
        var mtus: [Tag: Int32] = [:]
        for key in healths.keys(of: Tag.mtuMember) { mtus[key.pool] = reportedMTU(.port(key.pool)) }
        return mtus
    }
}
