// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// One of the counts of a port.
package struct PortMeasure: Hashable, Sendable {
    /// Whether the port is where the packets came in. Otherwise they ended there.
    package var isSent: Bool
    package var drop: DropReason?
    package var rule: RuleName?
    /// Whether a device of another tenant dropped them.
    package var isAbroad = false
}

/// The sums that packets of one fate add to. Flows keep theirs, so counting looks nothing up.
final class Tally {
    fileprivate final class Sum { var amount = Amount() }

    let fate: PacketFate
    /// The tags of the sender's port and tenant.
    let sender: (port: Tag, tenant: Tag)?
    fileprivate var sums: [Sum] = []

    fileprivate init(_ fate: PacketFate) {
        self.fate = fate
        sender = fate.from.map { (.port($0), .tenant($0.device.tenant)) }
    }

    func add(_ amount: Amount) { for sum in sums { sum.amount += amount } }
}

/// Packets and bytes by rule, port and reason, on one packet thread. Each packet counts where it is decided: at its ingress.
struct TrafficCounts {
    private var ofRule: [RuleName: Tally.Sum] = [:]
    private var ofReason: [DropReason: Tally.Sum] = [:]
    private var ofPort: [Tag: [PortMeasure: Tally.Sum]] = [:]
    /// A cache, by a hash of the current fabric's numbers.
    private var tallies: [UInt64: Tally] = [:]

    private static let mostTallies = 8192
    /// Beyond this, rules that no flow uses lose their counts.
    private static let mostRules = 65_536
    /// Beyond this, a port's drops are counted without their rule.
    private static let mostMeasures = 64

    var rules: [RuleName: Amount] { ofRule.mapValues(\.amount).filter { $0.value.packets > 0 } }
    var drops: [DropReason: UInt64] { ofReason.mapValues(\.amount.packets).filter { $0.value > 0 } }
    func measures(of port: Tag) -> [PortMeasure: Amount] {
        (ofPort[port] ?? [:]).mapValues(\.amount).filter { $0.value.packets > 0 }
    }

    mutating func adopt(_ fabric: Fabric, changed: Set<Tag>) {
        tallies.removeAll()
        for tag in changed where ofPort[tag] != nil && fabric.port(tag) == nil { ofPort[tag] = nil }
        guard ofRule.count > Self.mostRules else { return }
        for name in Array(ofRule.keys) where isKnownUniquelyReferenced(&ofRule[name]) { ofRule[name] = nil }
    }

    mutating func tally(of verdict: borrowing Verdict, from: PortIndex?, isSourceTranslated: Bool, _ fabric: Fabric)
        -> Tally
    {
        func word(_ high: Int32?, _ low: Int32?) -> UInt64 {
            UInt64(UInt32(bitPattern: high ?? -1)) << 32 | UInt64(UInt32(bitPattern: low ?? -1))
        }
        let odd: UInt64 = 0x9e37_79b9_7f4a_7c15
        let to = verdict.endPort(in: fabric)
        var hash = mix(word(from?.value, to?.value) ^ odd, isSourceTranslated ? odd : odd + 2)
        for rule in verdict.rules { hash = mix(hash ^ word(rule.chain, rule.rule), odd) }
        if let drop = verdict.drop { hash ^= stableHash(drop.rawValue) }
        if let known = tallies[hash] { return known }
        if tallies.count >= Self.mostTallies { tallies.removeAll() }
        let fate = PacketFate(
            from: from.map(fabric.path), to: to.map(fabric.path), drop: verdict.drop,
            rules: verdict.rules.compactMap(fabric.name), isSourceTranslated: isSourceTranslated)
        let tally = makeTally(fate)
        tallies[hash] = tally
        return tally
    }

    private mutating func makeTally(_ fate: PacketFate) -> Tally {
        let tally = Tally(fate)
        tally.sums = fate.rules.map { Self.sum($0, in: &ofRule) }
        if let drop = fate.drop { tally.sums.append(Self.sum(drop, in: &ofReason)) }
        guard let from = fate.from else { return tally }
        let drop = fate.drop == .consumed ? nil : fate.drop
        for case (let port?, let isSent) in [(from, true), (drop != nil && fate.to == from ? nil : fate.to, false)] {
            var measure = PortMeasure(isSent: isSent, drop: drop)
            if drop != nil {
                measure.rule = fate.decidingRule
                measure.isAbroad = (fate.to ?? port).device.tenant != port.device.tenant
            }
            if let all = ofPort[.port(port)], all.count >= Self.mostMeasures, all[measure] == nil { measure.rule = nil }
            tally.sums.append(Self.sum(measure, in: &ofPort[.port(port), default: [:]]))
        }
        return tally
    }

    private static func sum<Key>(_ key: Key, in sums: inout [Key: Tally.Sum]) -> Tally.Sum {
        let sum = sums[key] ?? Tally.Sum()
        sums[key] = sum
        return sum
    }
}
