// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Endpoints
import Fields
import Founding
import KubernetesLifecycle
import Log
import Store
import TLS
import Topology
import Wire

/// Requests that change the members of the cluster.
extension NodeResponder {
    /// Longest time that a removal waits for the change of the members.
    private static let memberPatience = Duration.seconds(10)
    /// Time that a token can have left, seconds: a week, and an hour for differences of clocks.
    private static let longestTokenSeconds: Int64 = 7 * 86_400 + 3600

    func makeToken(_ request: TokenRequest, by caller: Caller) async throws -> TokenAnswer {
        // Just after the cluster was founded, the authority may not be in the state yet: wait for up to 5 s.
        for _ in 0..<250 where replica.state.activeAuthority == nil { try await Task.sleep(for: .milliseconds(20)) }
        let state = replica.state
        guard let active = state.activeAuthority else {
            throw StoreRefusal.refused("the cluster has no CA yet", "try again in a moment")
        }
        let role: NodeRecord.Role? = request.role == "voter" ? .voter : request.role == "learner" ? .learner : nil
        let now = replica.timeOfDay.now
        let secret = Founding.Token.makeSecret(now: now)
        let token = JoinToken(
            id: hexadecimal(Cryptography.random(4)), secretHash: Cryptography.sha256(secret),
            expires: now + Int64(request.seconds ?? 3600), role: role, uses: request.uses ?? 1)
        try await submit(
            [.putToken(token)] + state.ifSupported([noteIssuers(of: .token(token.id), for: caller)]), by: caller)
        caller.audit("token \(token.id) was created" + (token.isReusable ? " for \(token.uses) nodes" : ""))
        // The token names up to three voters, which can sign: one may be down when the token is used.
        let others = state.nodes.values.filter { $0.role == .voter && $0.id != replica.id }.map(\.apiAddress).sorted()
        // Name this node only if it can sign.
        let own = state.nodes[replica.id]?.role == .voter && (try? certificates.signer(state)) != nil
        let text = Founding.Token(
            addresses: Array(((own ? [identity.apiAddress] : []) + others).prefix(3)), id: token.id,
            secret: secret,
            fingerprint: bytes(hexadecimal: active.fingerprint) ?? []
        ).text
        return TokenAnswer(
            id: token.id, token: text, expires: rfc3339(token.expires), role: role?.word ?? "auto", uses: token.uses,
            nodes: [])
    }

    /// Adds a node to the cluster, and signs its certificate.
    func join(_ request: JoinRequest, by caller: Caller) async throws -> JoinAnswer {
        guard let secret = bytes(hexadecimal: request.secret), let id = UInt64(request.node, radix: 16), id != 0 else {
            throw APIError(400, "bad-request", "The request can't be read", "secret and node must be hexadecimal")
        }
        guard isValidName(request.name), splitAddress(request.peerAddress) != nil,
            splitAddress(request.apiAddress) != nil,
            request.tunnelAddress.map({ IPAddress($0) != nil }) ?? true
        else {
            throw APIError(
                422, "invalid", "Invalid object",
                "name, peerAddress, apiAddress (address:port) and tunnelAddress must be valid")
        }
        if let admission, request.token == PodAdmission.tokenID {
            return try await join(admit(request, token: secret, admission), by: caller)
        }
        Log.cluster.debug(
            "join requested", metadata: ["peer": "\(request.name)", "address": "\(request.peerAddress.prefix(300))"])
        // The token may be newer than this node's state: catch up before it is rejected.
        if replica.state.tokens[request.token] == nil { try await replica.barrier() }
        func refuse(_ reason: String) -> APIError {
            Log.cluster.debug("join rejected: the token \(reason)", metadata: ["peer": "\(request.name)"])
            return APIError(
                .refused,
                [
                    Problem(
                        "token \(request.token.prefix(16))", reason, remedy: "create a new one: selvage cluster token")
                ])
        }
        guard let token = replica.state.tokens[request.token],
            Cryptography.areEqual(token.secretHash, Cryptography.sha256(secret))
        else { throw refuse("doesn't belong to this cluster") }
        let now = replica.timeOfDay.now
        let clocks = replica.alarms.first(.clock).map { " (\($0.cause))" } ?? ""
        guard token.expires >= now else { throw refuse("expired \(now - token.expires) s ago\(clocks)") }
        guard token.expires - now <= Self.longestTokenSeconds else {
            throw refuse(
                """
                was created while the clocks differed: it expires at \(rfc3339(token.expires)), and the clock \
                of \(name) shows \(rfc3339(now))
                """)
        }
        if token.isExhausted, !token.usedBy.contains(NodeID(id)) {
            let first = replica.state.nodes[token.usedBy[0]]?.name ?? token.usedBy[0].description
            throw refuse("was already used by " + (token.isReusable ? "\(token.uses) nodes" : "node \(first)"))
        }
        guard let format = Transaction.format(ofVersion: request.version) else {
            let reason = Migration.refusal(of: request.version, by: Founding.version)
            let remedy = "install version \(Founding.version) on that host, and join again"
            throw APIError(.refused, [Problem(request.name, reason, remedy: remedy)])
        }
        let before = replica.state.topology
        var after = before
        after.hosts[request.name] = before.host(request.name, at: request.tunnelAddress)
        if case let problems = after.tunnelProblems(since: before), !problems.isEmpty {
            throw APIError(.invalid, problems)
        }
        // Check this first, so that a failure doesn't use up the token.
        guard try certificates.signer(replica.state) != nil else { throw Certificates.noKey }
        if let other = replica.state.nodes.values.first(where: {
            $0.id.value != id && $0.id.owns(session: NodeID(id).sessionPrefix)
        }) {
            throw APIError.invalid(
                request.name, "has an ID that is too similar to that of \(other.name)",
                "wipe its directory and join again")
        }
        var record = NodeRecord(
            id: NodeID(id), name: request.name, role: .learner, peerAddress: request.peerAddress,
            apiAddress: request.apiAddress, version: request.version, format: format)
        let certificate: Certificate
        do {
            certificate = try certificates.sign(
                CertificateRequest(pem: request.certificateRequest), for: record, replica.state, now: now)
        } catch let error as TLSError { throw APIError(422, "invalid", "Invalid object", "\(error)") }
        // A join may be repeated. Without this proof, any holder of the token could repeat the join of another host.
        if token.isReusable, Founding.nodeID(publicKey: try certificate.publicKeyPEM()) != record.id {
            throw APIError.invalid(
                request.name, "a reusable token needs a node ID that is derived from the node's key",
                "use selvage cluster join")
        }
        record.certificate = CertificateRecord(
            serial: certificate.serial, authority: replica.state.activeAuthority?.fingerprint ?? "",
            notAfter: certificate.notAfter)
        Log.cluster.debug("signed the certificate of a joining node", metadata: ["peer": "\(request.name)"])
        var joiner = caller
        joiner.principal = .other("token \(token.id)")
        try await submit(
            try release(addressOf: request) + [
                .join(
                    token: request.token, secretHash: Cryptography.sha256(secret), record,
                    Topology().host(request.name, at: request.tunnelAddress))
            ] + replica.state.ifSupported([.recordKeys(record.id, [certificate.keyHash])]), by: joiner)
        Log.audit.info("\(request.name) joined with \(joiner.author)", metadata: ["peer": "\(request.name)"])
        let state = replica.state
        let peers = state.nodes.values.filter { $0.id != record.id }.map { ($0.id.description, $0.peerAddress) }
        return JoinAnswer(
            cluster: identity.cluster, certificate: try certificate.pem(),
            authorities: state.authorities.values.map(\.certificate).joined(),
            role: (state.nodes[record.id] ?? record).role.word, peers: Dictionary(uniqueKeysWithValues: peers),
            encryptedZones: state.topology.encryptedZones, underlayMTU: state.topology.zones["default"]?.underlayMTU,
            roster: state.roster.isRestrictive ? state.roster : nil)
    }

    /// Deletes the host of a removed node, if a new node has its address and no machine is left there.
    private func release(addressOf request: JoinRequest) throws -> [Transaction.Operation] {
        let state = replica.state
        guard let address = request.tunnelAddress.flatMap({ IPAddress($0) }),
            let old = state.topology.hosts.values.first(where: { $0.tunnelAddresses.values.contains(address) }),
            old.name != request.name
        else { return [] }
        let monitors = state.topology.monitors(on: old.key)
        let ports = state.topology.keys(of: Port.kind, tenant: nil, host: old.name).filter { !monitors.contains($0) }
        let hasNode = state.node(named: old.name) != nil
        if !hasNode, ports.isEmpty, state.removed.values.contains(where: { $0.name == old.name }) {
            return (monitors + [old.key]).map { .delete($0, cascade: false) }
        }
        let remedy =
            hasNode
            ? "choose another address; or if that node is gone for good: selvage cluster remove \(old.name)"
            : "take its place with --name \(old.name); or unbind its ports (selvage get ports --host \(old.name)), then selvage delete host \(old.name)"
        throw APIError(
            hasNode ? .refused : .invalid,
            [Problem(request.name, "\(address) is already the address of host \(old.name)", remedy: remedy)])
    }

    /// Throws if the voters that are up would be no majority of the voters that remain without a node.
    ///
    /// - Parameter what: the action that `--force` would carry out, for the message.
    private func checkQuorum(without id: NodeID, _ name: String, _ what: String) async throws {
        let status = try await replica.status()
        let known = await leaderKnowledge() ?? [:]
        let left = status.members.voters.filter { $0 != id }
        let unfit = Set(status.shortfalls.filter { !$0.isDown }.map(\.node))
        let alive = left.filter { !unfit.contains($0) }.filter { voter in
            voter == replica.id || voter == status.agreement.leader
                || (known[voter.description]?.silenceSeconds).map { $0 < PeerKnowledge.downSeconds } ?? false
        }
        guard !left.isEmpty, alive.count < left.count / 2 + 1 else { return }
        let state = replica.state
        let down = left.filter { !alive.contains($0) }.map { state.nodes[$0]?.name ?? "node \($0)" }.sorted()
        throw StoreRefusal.refused(
            """
            without \(name) only \(alive.count) of \(left.count) voters would be up \
            (\(down.joined(separator: ", ")) down): the cluster could not commit anything
            """,
            """
            bring \(down.joined(separator: ", ")) back first, or remove nodes that are permanently lost; \
            --force \(what) anyway
            """
        )
    }

    /// Makes a node a voter or a learner.
    func setRole(of name: String, to role: NodeRecord.Role, force: Bool, by caller: Caller) async throws {
        try await replica.barrier()
        let node = try find(name)
        guard node.role != role else { return }
        if role == .voter {
            var silence = await leaderKnowledge()?[node.id.description]?.silenceSeconds ?? .infinity
            // A node that has just started may connect within the next 3 s.
            for _ in 0..<30 where silence >= PeerKnowledge.downSeconds && !force && node.id != replica.agreement.leader
            {
                try await Task.sleep(for: .milliseconds(100))
                silence = await leaderKnowledge()?[node.id.description]?.silenceSeconds ?? .infinity
            }
            if node.id != replica.agreement.leader, silence >= PeerKnowledge.downSeconds, !force {
                throw StoreRefusal.refused(
                    "\(name) does not respond: a voter that is down reduces the cluster's failure tolerance",
                    "start it first; --force promotes it anyway")
            }
        } else {
            guard replica.state.nodes.values.contains(where: { $0.role == .voter && $0.id != node.id }) else {
                throw StoreRefusal.refused(
                    "\(name) is the only voter: the cluster needs at least one", "promote another node first")
            }
            if !force { try await checkQuorum(without: node.id, name, "demotes it") }
        }
        let state = replica.state
        var operations: [Transaction.Operation] = [.setRole(node.id, role)]
        // A demoted voter deletes its keys, but has known them.
        if role == .learner { operations += noteSecrets(of: node, in: state) }
        // With a token that it has made, a worker could join again as a voter.
        for token in state.tokens.values where role == .learner && state.topology.restrictsWorkers {
            if token.issuers.first == node.id, !token.isExhausted { operations.append(.deleteToken(token.id)) }
        }
        try await submit(operations, by: caller)
        caller.audit("\(name) was made a \(role.word)")
    }

    func secrets(of name: String) async throws -> [SecretAnswer] {
        NodeSecrets(replica.state).describe(try find(name))
    }

    /// Records the secrets that a node knows, if the cluster's format can.
    func noteSecrets(of node: NodeRecord, in state: ClusterState) -> [Transaction.Operation] {
        state.format < Transaction.callerFormat ? [] : [.putKnownSecrets(NodeSecrets(state).known(by: node))]
    }

    /// Removes a node permanently. Its id can't join again.
    func remove(_ name: String, force: Bool, by caller: Caller) async throws {
        try await replica.barrier()
        let node = try find(name)
        if node.role == .voter, !force {
            try await checkQuorum(without: node.id, name, "removes it")
            if let active = replica.state.activeAuthority {
                guard await isKeyKept(active, without: node.id) else {
                    throw StoreRefusal.refused(
                        "\(name) may be the only node with the cluster's CA key: no other node could sign certificates",
                        "wait a few seconds until another voter has it; --force removes it anyway")
                }
            }
        }
        try await submit([.removeNode(node.id)] + noteSecrets(of: node, in: replica.state), by: caller)
        // Wait until the node is no member: until then majorities include it, and operators stop it as soon as this returns.
        let deadline = ContinuousClock.now + Self.memberPatience
        while node.id != replica.id, replica.state.members.all.contains(node.id), ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(20))
        }
        caller.audit("\(name) was removed")
    }

    func transferLeadership(to target: String?) async throws -> String {
        let status = try await replica.status()
        guard let leader = status.agreement.leader else { throw StoreRefusal.noQuorum("there is no leader") }
        let wanted: NodeID
        if let target {
            wanted = try find(target).id
            if wanted == leader { return target }
        } else {
            let known = await leaderKnowledge() ?? [:]
            let voters = status.members.voters.filter { $0 != leader }
            let fit = voters.filter { voter in !status.shortfalls.contains { $0.node == voter } }
            let others = fit.isEmpty ? voters : fit
            guard
                let best = others.max(by: { (known[$0.description]?.match ?? 0) < (known[$1.description]?.match ?? 0) })
            else { throw StoreRefusal.refused("there is no other voter", "let another node join first") }
            wanted = best
        }
        if leader == replica.id {
            try await replica.transfer(to: wanted)
        } else {
            try await rpc.call(leader, PeerCalls.transferLeadership, wanted)
        }
        // Wait for the result: the chosen voter may lose the election.
        for _ in 0..<200 {
            if let now = replica.agreement.leader, now != leader {
                return replica.state.nodes[now]?.name ?? "node \(now)"
            }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw StoreRefusal.refused(
            "the leadership transfer timed out", "look at selvage cluster status, then try again")
    }
}
