// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// Operations on nodes, tokens, authorities and keys.
extension ClusterState {
    /// Number of voters up to which joining nodes become voters by default.
    package static let automaticVoters = 5
    /// Maximum number of tokens.
    static let tokenLimit = 1000

    mutating func performOnCluster(
        _ operation: Transaction.Operation, _ time: Int64, _ change: inout Change
    ) -> Outcome? {
        switch operation {
        case .setCluster(let record):
            touch(.cluster, &change)
            cluster = record
        case .join(let token, let hash, let node, let host): return join(token, hash, node, host, time, &change)
        case .putNode(let node):
            if removed[node.id] != nil { return wasRemoved(node) }
            if let problem = nameProblem(node) { return problem }
            touch(.node(node.id), &change)
            // The sender may have read an outdated role. Only `setRole` changes it.
            var node = node
            if let known = nodes[node.id] { node.role = known.role }
            nodes[node.id] = node
        case .setRole(let id, let role):
            guard let node = nodes[id] else { return unknownNode(id) }
            if role != .voter, let refusal = lastVoter(node) { return refusal }
            touch(.node(id), &change)
            nodes[id]?.role = role
        case .removeNode(let id): return removeNode(id, time, &change)
        case .putToken(let token):
            for old in tokens.values where old.expires < time {
                touch(.token(old.id), &change)
                tokens[old.id] = nil
            }
            guard tokens.count < ClusterState.tokenLimit else {
                return .failed(
                    .refused,
                    [
                        Problem(
                            "tokens", "there are \(tokens.count) already",
                            remedy: "revoke some, or wait until they expire")
                    ])
            }
            touch(.token(token.id), &change)
            tokens[token.id] = token
        case .deleteToken(let id):
            guard tokens[id] != nil else { return noSuch("token", id) }
            touch(.token(id), &change)
            tokens[id] = nil
        case .putAuthority(var authority):
            authority.requiresRecords = authorities[authority.fingerprint]?.requiresRecords ?? false
            // Only one authority signs at a time.
            if authority.state == .active {
                for other in authorities.values where other.state == .active {
                    touch(.authority(other.fingerprint), &change)
                    authorities[other.fingerprint]?.state = .retiring
                }
            }
            touch(.authority(authority.fingerprint), &change)
            authorities[authority.fingerprint] = authority
        case .putStateKey(let key):
            guard key.number != 0 else { return noSuch("state key", "0") }
            // A number stays with one secret: data encrypted with it couldn't be decrypted with another.
            if let known = stateKeys[key.number], known.fingerprint != key.fingerprint {
                return .failed(
                    .refused,
                    [
                        Problem(
                            "state key \(key.number)", "is already used by another secret",
                            remedy: "use a number that is free")
                    ])
            }
            // Only one key encrypts at a time.
            if key.state == .active {
                for other in stateKeys.values where other.state == .active && other.number != key.number {
                    touch(.stateKey(other.number), &change)
                    stateKeys[other.number]?.state = .retiring
                    stateKeys[other.number]?.since = key.since
                }
            }
            touch(.stateKey(key.number), &change)
            stateKeys[key.number] = key
        case .deleteStateKey(let number):
            guard stateKeys[number] != nil else { return noSuch("state key", "\(number)") }
            touch(.stateKey(number), &change)
            stateKeys[number] = nil
        case .deleteAuthority(let fingerprint):
            guard authorities[fingerprint] != nil else { return noSuch("CA", fingerprint) }
            touch(.authority(fingerprint), &change)
            authorities[fingerprint] = nil
            dropClients(&change) { $0.authority == fingerprint }
        case .addClient(let client): return addClient(client, time, &change)
        case .revokeClient(let client): return revokeClient(client, time, &change)
        case .putKnownSecrets(let known):
            touch(.knownSecrets(known.node), &change)
            knownSecrets[known.node] = known
        case .putKey(var key):
            key.createdBy = change.caller
            touch(.key(key.name), &change)
            keys[key.name] = key
        case .deleteKey(let name):
            guard keys[name] != nil else { return noSuch("key", name) }
            touch(.key(name), &change)
            keys[name] = nil
        case .setFormat(let new):
            if let problem = problem(ofFormat: new) {
                return .failed(.refused, [Problem("upgrade", problem.reason, remedy: problem.remedy)])
            }
            touch(.cluster, &change)
            format = max(format, new)
        case .useKey(let name):
            touch(.key(name), &change)
            keys[name]?.lastUsed = time
        case .recordKeys(let node, let hashes): return recordKeys(hashes, of: node, &change)
        case .recordFingerprint(let serial, let fingerprint):
            touch(.client(serial), &change)
            clients[serial]?.fingerprint = fingerprint
        case .requireRecords(let fingerprint):
            guard authorities[fingerprint] != nil else { return noSuch("CA", fingerprint) }
            touch(.authority(fingerprint), &change)
            authorities[fingerprint]?.requiresRecords = true
        case .noteIssuers(let credential, let issuers): return noteIssuers(issuers, of: credential, &change)
        case .beginTrial(let trial): return begin(trial, &change)
        case .endTrial(let revision): return endTrial(revision, &change)
        case .undoes: change.isUndo = true
        case .put, .delete, .lease, .release: break
        }
        return nil
    }

    private func noSuch(_ what: String, _ name: String) -> Outcome {
        .failed(.notFound, [Problem("\(what) \(name)", "there is no such \(what)", remedy: "list the existing ones")])
    }

    private func wasRemoved(_ node: NodeRecord) -> Outcome {
        .failed(
            .refused,
            [
                Problem(
                    node.name, "node \(node.id) was removed from this cluster",
                    remedy: "wipe its directory and let it join as a new node")
            ])
    }

    private func nameProblem(_ node: NodeRecord) -> Outcome? {
        // Certificates vouch for names and addresses, so no node may use those of another.
        for other in nodes.values.sorted(by: { $0.id < $1.id }) where other.id != node.id {
            for address in [node.peerAddress, node.apiAddress] {
                // A node may keep the addresses that it already has.
                if let known = nodes[node.id], [known.peerAddress, known.apiAddress].contains(address) { continue }
                let host = splitAddress(address)?.host
                guard address == other.peerAddress || address == other.apiAddress || host == other.name else {
                    continue
                }
                return .failed(
                    .refused,
                    [
                        Problem(
                            node.name, "\(address) is the address of node \(other.name)",
                            remedy:
                                "use another address or other ports; if \(other.name) is gone: selvage cluster remove \(other.name)"
                        )
                    ])
            }
        }
        guard let other = nodes.values.first(where: { $0.name == node.name && $0.id != node.id }) else { return nil }
        return .failed(
            .refused,
            [
                Problem(
                    node.name, "is already the name of node \(other.id)",
                    remedy:
                        "if that node is gone for good, remove it first (selvage cluster remove \(node.name)); else choose another name"
                )
            ])
    }

    private mutating func join(
        _ tokenID: String, _ hash: [UInt8], _ node: NodeRecord, _ host: Host?, _ time: Int64, _ change: inout Change
    ) -> Outcome? {
        func refuse(_ reason: String) -> Outcome {
            .failed(
                .refused,
                [Problem("token \(tokenID)", reason, remedy: "create a new one: selvage cluster token")])
        }
        guard var token = tokens[tokenID], token.secretHash == hash else {
            return refuse("doesn't belong to this cluster")
        }
        guard token.expires >= time else { return refuse("expired \(time - token.expires) s ago") }
        // A node that missed the answer repeats its request unchanged. A node that has started (epoch above 0) received it.
        if token.usedBy.contains(node.id), let known = nodes[node.id], known.name == node.name, known.epoch == 0,
            known.peerAddress == node.peerAddress, known.apiAddress == node.apiAddress
        {
            return nil
        }
        if token.isExhausted {
            return refuse(
                "was already used by " + (token.isReusable ? "\(token.uses) nodes" : "node \(token.usedBy[0])"))
        }
        if protectsStartedNodes, let known = nodes[node.id], known.epoch > 0 {
            return .failed(
                .refused,
                [Problem(node.name, "has the ID of node \(known.name)", remedy: "wipe its directory and join again")])
        }
        if removed[node.id] != nil { return wasRemoved(node) }
        if let problem = nameProblem(node) { return problem }
        if checksFormatOfJoiningNodes, node.format < format {
            return .failed(
                .refused,
                [
                    Problem(
                        node.name, "runs version \(node.version), which is too old for this cluster's data format",
                        remedy: "install the version of the other nodes there: selvage cluster list shows it")
                ])
        }
        var node = node
        let voters = nodes.values.count { $0.role == .voter }
        node.role = token.role ?? (voters < ClusterState.automaticVoters ? .voter : .learner)
        node.joined = time
        token.usedBy.append(node.id)
        touch(.token(tokenID), &change)
        touch(.node(node.id), &change)
        tokens[tokenID] = token
        nodes[node.id] = node
        // A host of this name may be left from a removed node. The new node's tunnel addresses take precedence.
        if let host {
            var merged = topology.hosts[host.name] ?? Host(name: host.name)
            merged.tunnelAddresses.merge(host.tunnelAddresses) { _, new in new }
            if merged != topology.hosts[host.name] { return put(TopologyObject(merged), &change) }
        }
        return nil
    }

    private func lastVoter(_ node: NodeRecord) -> Outcome? {
        guard node.role == .voter, !nodes.values.contains(where: { $0.role == .voter && $0.id != node.id }) else {
            return nil
        }
        return .failed(
            .refused,
            [
                Problem(
                    node.name, "is the only voter: without it the cluster could not commit any change",
                    remedy: "let another node join or promote one first")
            ])
    }

    private mutating func removeNode(_ id: NodeID, _ time: Int64, _ change: inout Change) -> Outcome? {
        guard let node = nodes[id] else { return unknownNode(id) }
        if let refusal = lastVoter(node) { return refusal }
        touch(.node(id), &change)
        touch(.removed(id), &change)
        nodes[id] = nil
        removed[id] = RemovedNode(id: id, name: node.name, at: time)
        // The removed host knows the token that it used and those that it made, and could join again under a new ID.
        for token in tokens.values where (token.usedBy.contains(id) || token.issuers.first == id) && !token.isExhausted
        {
            touch(.token(token.id), &change)
            tokens[token.id] = nil
        }
        for (pool, list) in leases where list.contains(where: { $0.owner == id }) {
            touch(.lease(pool), &change)
            let left = list.filter { $0.owner != id }
            leases[pool] = left.isEmpty ? nil : left
        }
        return nil
    }
}
