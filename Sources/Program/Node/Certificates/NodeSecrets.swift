// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Founding
import Neutron
import Store
import TLS
import Topology

/// Finds the secrets that a node knows, and those of removed nodes that are still in use.
package struct NodeSecrets {
    private let state: ClusterState

    private static let rotation = "selvage cluster certs --rotate --grace-days 0"
    private static let newPasswords = "set new ones on the peers and in the manifest, then selvage apply"
    /// Names in one message.
    private static let mostNames = 8
    /// A recovery makes an authority and removes the other nodes within this time, in seconds. They never had its key.
    private static let recoverySeconds: Int64 = 5

    package init(_ state: ClusterState) { self.state = state }

    /// The record of a node that is about to be demoted or removed.
    package func known(by node: NodeRecord) -> KnownSecrets {
        let hashes = Set(passwords.map { Self.hash($0.password, node.id) })
        return KnownSecrets(node: node.id, authorities: authorities(of: node).sorted(), passwords: hashes.sorted())
    }

    /// Describes the secrets that a node knows.
    package func describe(_ node: NodeRecord) -> [SecretAnswer] {
        var secrets: [SecretAnswer] = []
        let key = "the key of the certificate authority, which grants operator access"
        if case let known = authorities(of: node), !known.isEmpty {
            let isContained = known.allSatisfy { state.authorities[$0]?.requiresRecords == true }
            let contained = "the key of the certificate authority: nodes refuse what it signs, but API clients don't"
            secrets.append(SecretAnswer(isContained ? contained : key, remedy: Self.rotation))
        } else if state.format < Transaction.callerFormat {
            secrets.append(SecretAnswer(key + ", if it was ever a voter", remedy: Self.rotation))
        }
        secrets += credentials(of: node)
        if case let ports = passwords.map(\.port), !ports.isEmpty {
            secrets.append(SecretAnswer("the BGP passwords of \(Self.list(ports))", remedy: Self.newPasswords))
        }
        if case let ports = uplinks.filter({ $0.uplink?.snippet != nil }).map(\.path), !ports.isEmpty {
            secrets.append(
                SecretAnswer("the snippets of \(Self.list(ports))", remedy: "replace the secrets that they contain"))
        }
        if case let owners = ownersOfUserData, !owners.isEmpty {
            secrets.append(
                SecretAnswer("the userData of \(Self.list(owners))", remedy: "replace the secrets that it contains"))
        }
        if DriverSettings(state.topology)?.nova != nil {
            secrets.append(
                SecretAnswer(
                    "the secret of Nova's metadata service", remedy: "set a new one in Nova and in Neutron's driver"))
        }
        secrets.append(SecretAnswer("the connection state secret", remedy: "the cluster rotates it automatically"))
        return secrets
    }

    private func credentials(of node: NodeRecord) -> [SecretAnswer] {
        let issued = IssuedCredentials(by: [node.id], on: node.name, in: state)
        // The removal itself revokes the tokens that the node has made.
        let tokens = issued.tokens.filter { $0.issuers.first != node.id }.map(\.id)
        let lists = [
            ("access keys", issued.keys.map(\.name)), ("client certificates", issued.clients.map(\.name)),
            ("join tokens", tokens),
        ]
        var secrets = lists.filter { !$0.1.isEmpty }.map { kind, names in
            SecretAnswer("the \(kind) \(Self.list(names))", remedy: "selvage cluster revoke \(node.name)")
        }
        let unknown = state.tokens.values.filter {
            $0.issuers.isEmpty && !$0.isExhausted && !$0.usedBy.contains(node.id)
        }
        if !unknown.isEmpty {
            secrets.append(
                SecretAnswer(
                    "the join tokens \(Self.list(unknown.map(\.id))), if they were created there",
                    remedy: "selvage cluster token delete ID"))
        }
        return secrets
    }

    /// The alarm about authorities whose keys removed nodes know; `nil` if there is none.
    package var authorityAlarm: Alarm? {
        var certain: [String] = []
        var possible: [String] = []
        for node in state.removed.values {
            if let known = state.knownSecrets[node.id] {
                certain += known.authorities.contains { state.authorities[$0] != nil } ? [node.name] : []
            } else if state.authorities.values.contains(where: { Self.isOlder($0, than: node.at) }) {
                // Older formats don't store the role of a removed node.
                possible.append(node.name)
            }
        }
        guard !certain.isEmpty || !possible.isEmpty else { return nil }
        let isRotating = state.authorities.count > 1
        let cause =
            "the key of the certificate authority \(certain.isEmpty ? "may be" : "is") known to removed nodes "
            + "(\(Self.list(certain + possible)))"
        let end = isRotating ? "; a rotation finishes when all nodes are up or removed" : ""
        return Alarm(.removedAuthority, cause, remedy: Self.rotation + end)
    }

    /// The alarm about passwords that removed nodes know; `nil` if there is none.
    package var passwordAlarm: Alarm? {
        let removed = state.knownSecrets.values.filter { state.removed[$0.node] != nil && !$0.passwords.isEmpty }
        guard !removed.isEmpty else { return nil }
        let current = passwords
        var nodes: [String] = []
        var ports: [PortPath] = []
        for known in removed {
            let hashes = Set(known.passwords)
            let exposed = current.filter { hashes.contains(Self.hash($0.password, known.node)) }
            guard !exposed.isEmpty, let name = state.removed[known.node]?.name else { continue }
            nodes.append(name)
            ports += exposed.map(\.port)
        }
        guard !nodes.isEmpty else { return nil }
        return Alarm(
            .removedPasswords,
            "the BGP passwords of \(Self.list(ports)) are known to removed nodes (\(Self.list(nodes)))",
            remedy: Self.newPasswords)
    }

    /// The current authorities whose keys a node has or had.
    private func authorities(of node: NodeRecord) -> [String] {
        let earlier = state.knownSecrets[node.id]?.authorities ?? []
        return state.authorities.keys.filter { node.role == .voter || earlier.contains($0) }
    }

    private var uplinks: [Port] {
        state.topology.ports.uplinks.compactMap { state.topology.ports[$0] }
    }

    private var ownersOfUserData: [String] {
        let bridges = state.topology.bridges.values.filter { $0.metadata.userData != nil }
        let ports = state.topology.ports.values.filter { $0.metadata.userData != nil }
        return bridges.map(\.path.description) + ports.map(\.path.description)
    }

    /// Every node has the whole topology, and so all of these.
    private var passwords: [(port: PortPath, password: String)] {
        uplinks.flatMap { port in (port.uplink?.peers ?? []).compactMap(\.password).map { (port.path, $0) } }
    }

    /// Stored in ``KnownSecrets/passwords``, so it must never change.
    private static func hash(_ password: String, _ node: NodeID) -> UInt64 {
        Cryptography.sha256(Array("\(node.value) \(password)".utf8)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func isOlder(_ authority: AuthorityRecord, than time: Int64) -> Bool {
        guard let certificate = try? Certificate(pem: authority.certificate) else { return true }
        return Founding.creation(of: certificate) + recoverySeconds < time
    }

    private static func list(_ items: [some CustomStringConvertible]) -> String {
        let names = Set(items.map(\.description)).sorted()
        let rest = names.count > mostNames ? " and \(names.count - mostNames) more" : ""
        return names.prefix(mostNames).joined(separator: ", ") + rest
    }
}
