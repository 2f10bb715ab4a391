// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// A drop by a chain or security group, with what a rule needs in order to allow the packet.
package struct Denial: Sendable, Equatable {
    /// The rules that were evaluated.
    package enum Filter: Sendable, Equatable {
        case chain
        case securityGroups(of: PortPath, isIngress: Bool)
    }

    package var filter: Filter
    package var rule: RuleName
    /// The packet as the rules saw it, after any NAT before them.
    package var tuple: ConnectionTuple
    /// The names for which the sender has resolved the destination.
    package var names: [String] = []
}

extension Simulator {
    /// Adds the denial to the trace line of the drop. A flooded copy has none, because it may be meant for another port.
    @inline(never)
    mutating func noteDenial(by chain: Int32, at port: Int32) {
        guard !current.isFlooding, key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6,
            let last = verdict.rules.last, let rule = fabric.name(of: last)
        else { return }
        var denial = Denial(filter: .chain, rule: rule, tuple: key.tuple)
        if rule.listName.kind == .securityGroup {
            denial.filter = .securityGroups(
                of: fabric.portPaths[Int(port)], isIngress: chain == portRecords[Int(port)].receivedChain)
        }
        if key.ipDestination == original.ipDestination, current.ingressPort >= 0,
            portRecords[Int(current.ingressPort)].tenant == .tenant(rule.tenant)
        {
            denial.names = senderNames
        }
        if let published = current.published { denial.tuple.source = published.address }
        verdict.trace[verdict.trace.count - 1].denial = denial
    }
}
