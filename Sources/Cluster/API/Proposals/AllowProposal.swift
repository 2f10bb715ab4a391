// SPDX-License-Identifier: Apache-2.0
import Answers
import Editing
import Endpoints
import Fabric
import Fields
import Machines
import Reachability
import Simulation
import Topology
import Wire

/// The narrowest rules that let a connection pass: one for each filter that drops it, on the path to any pool member.
struct AllowProposal: Sendable {
    private(set) var denials: [TraceDenial] = []
    private(set) var edits: [Value] = []

    /// A filter may hide another, so each rule is applied to a copy before the next is sought. The result needs a check: the
    /// search also ends where no rule helps.
    ///
    /// - Parameter analyzed: adds what only the node knows, such as leases.
    init(for attempt: ConnectionAttempt, in stored: Topology, _ call: Call, analyzed: (Topology) -> Topology) throws {
        var topology = stored
        while edits.count < Edit.maxPerRequest {
            let replay = Replay(
                analyzed(topology), tenant: attempt.client.device.tenant,
                addresses: [attempt.source, attempt.destination], viewer: call.caller.tenant)
            let drops = replay.send(attempt, findsDenials: true).denials.filter {
                call.caller.tenant ?? $0.denial.rule.tenant == $0.denial.rule.tenant
            }
            guard let first = drops.first(where: { !$0.isReply }) ?? drops.first,
                var denial = TraceDenial(first.denial, in: topology), !first.isReply || denial.list == "rules"
            else { return }
            let alike = drops.filter { other in
                other.isReply == first.isReply && other.denial.filter == first.denial.filter
                    && other.denial.rule == first.denial.rule
                    && other.denial.tuple.destinationPort == first.denial.tuple.destinationPort
            }.map(\.denial.tuple)
            let clients = Set(alike.map { Prefix(first.isReply ? $0.destination : $0.source) })
            let servers = Set(
                alike.flatMap {
                    replay.networks(ofPoolWith: first.isReply ? $0.source : $0.destination, behind: attempt)
                })
            denial.source = Self.words(first.isReply ? servers : clients).joined(separator: ", ")
            denial.destination = Self.words(first.isReply ? clients : servers).joined(separator: ", ")
            let edit = Self.edit(for: denial, replyFrom: first.isReply ? first.denial.tuple.sourcePort : nil, topology)
            let editor = try call.applying([Edit(edit)], to: topology)
            if editor.result.changed.allSatisfy({ topology[$0] == editor.topology[$0] }) { return }
            for key in editor.result.changed { topology[key] = editor.topology[key] }
            denials.append(denial)
            edits.append(edit)
        }
    }

    private static func words(_ networks: Set<Prefix>) -> [String] {
        networks.sorted().map { $0 == Prefix($0.address) ? "\($0.address)" : "\($0)" }
    }

    /// - Parameter serverPort: set if a chain drops the reply.
    private static func edit(for denial: TraceDenial, replyFrom serverPort: UInt16?, _ topology: Topology) -> Value {
        func list(_ text: String) -> Value { .array(text.split(separator: ", ").map { .string(String($0)) }) }
        let name = denial.objects[0]
        let port = denial.port.map { Value.integer(Int($0)) }
        var rule: Value = ["protocol": .string(denial.protocol)]
        rule["icmp"] = denial.icmpType.map { .integer(Int($0)) }
        var edit: Value = [
            "action": "add", "kind": "security-group", "name": .string(name), "list": .string(denial.list),
        ]
        if denial.list == "rules" {
            rule["source"] = list(denial.source)
            rule[denial.domain == nil ? "destination" : "domains"] = list(denial.domain ?? denial.destination)
            if let serverPort {
                rule["sourcePort"] = port == nil ? nil : .integer(Int(serverPort))
            } else {
                rule["destinationPort"] = port
            }
            // A stateful firewall accepts replies only if the request matched a rule with a state.
            if DevicePath(name).flatMap({ topology.chains[$0] })?.rules.contains(where: { $0.condition.states != nil })
                == true,
                serverPort == nil
            {
                rule["state"] = ["new", "established"]
            }
            rule["action"] = "accept"
            edit["kind"] = "chain"
            edit["before"] = .string(denial.rule)
        } else {
            rule["port"] = port
            let peer = denial.list == "in" ? denial.source : denial.destination
            rule[denial.domain == nil ? "network" : "domains"] = list(denial.domain ?? peer)
        }
        edit["items"] = [rule]
        return edit
    }
}
