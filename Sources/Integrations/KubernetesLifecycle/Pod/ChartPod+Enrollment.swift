// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Fields
import Founding
import Glibc
import Kubernetes
import KubernetesController
import Linux
import Log
import Netlink
import Store
import TLS
import Wire

extension ChartPod {
    /// Bootstraps a cluster or joins one, and retries until the directory has the files of a member.
    package func enroll() async throws {
        // kubelet creates the directory readable for all.
        chmod(Self.directory.path, 0o700)
        if Self.directory.hasMember { try await verifyMembership() }
        var (reported, pause) = ("", Duration.milliseconds(250))
        while true {
            do { return try await enrollOnce() } catch {
                if exchange(&reported, with: "\(error)") != reported {
                    Log.kubernetes.warning("waiting to join: \(error)")
                }
                try await Task.sleep(for: pause)
                pause = min(pause * 1.5, .seconds(5))
            }
        }
    }

    /// Removes the CNI plugin, the node's data, and what pods have stored in Kubernetes.
    package func cleanUp() async throws {
        CNIFiles.remove()
        try Self.directory.erasePodFiles()
        try await patchNode(cluster: .null, condition: ["$patch": "delete"])
        // Each pod does this after its node has stopped, so no leader creates the ConfigMap again after the last.
        do { try await client.send("DELETE", "\(configMaps)/\(ClusterInfo.name)") } catch let error as KubernetesError
            where error.status == 404
        {}
        Log.kubernetes.info("removed Selvage from this host")
    }

    /// Whether the data directory is from another Node or Kubernetes cluster. `kubeadm reset` leaves it behind.
    func hasMoved() async throws -> Bool {
        guard let enrollment else { return false }
        if enrollment.node != nodeName { return true }
        return try await kubernetesID() != enrollment.kubernetesID
    }

    /// Whether a member has moved or was removed, or its cluster was replaced by a recovery.
    func isDropped(_ member: NodeID, from cluster: String, replacedClusters: [String]) async throws -> Bool {
        if try await hasMoved() { return true }
        guard let info = try await clusterInfo() else { return false }
        if info.cluster == cluster { return info.removed.contains(member.description) }
        guard !replacedClusters.contains(info.cluster), let fingerprint = bytes(hexadecimal: info.authority) else {
            return false
        }
        // A restored etcd may name a cluster that no longer exists.
        for address in info.addresses.compactMap(splitAddress) {
            if (try? await Founding.authority(pinnedBy: fingerprint, at: address)) != nil { return true }
        }
        return false
    }

    /// Voters that return after a recovery would connect pods to their outdated cluster. The wait is short, because a node must
    /// also start without the API server.
    private func verifyMembership() async throws {
        let (identity, replaced) = (try Self.directory.identity(), Self.directory.replacedClusters)
        let check = Task { try await isDropped(identity.id, from: identity.cluster, replacedClusters: replaced) }
        Task {
            try? await Task.sleep(for: .seconds(3))
            check.cancel()
        }
        if (try? await check.value) == true { try Self.directory.setPodPhase(.leaving) }
    }

    private func enrollOnce() async throws {
        let directory = Self.directory
        if directory.podPhase == .leaving {
            Log.kubernetes.warning("this node is no longer a member: setting its files aside to join again")
            try directory.setAside()
        }
        if directory.hasMember { return }
        let server = try await client.configuredAddress()
        guard let own = try await node(nodeName), let address = own.tunnelAddress ?? Self.ownAddress(toward: server)
        else {
            throw NodeError("Node \(nodeName) has no address", "check kubelet's --node-ip")
        }
        let host = address.family == .ipv6 ? "[\(address)]" : "\(address)"
        let member = Founding.Node(
            name: own.host, peerAddress: "\(host):7420", apiAddress: "\(host):7421", tunnelAddress: "\(address)")
        try directory.beginEnrollment(.init(kubernetesID: await kubernetesID(), node: nodeName))
        guard let info = try await clusterInfo() else { return try await bootstrap(member, on: own) }
        if directory.podPhase == .candidate, try !directory.isInUse || directory.identity().cluster != info.cluster {
            try directory.eraseNodeFiles()
        }
        try directory.setPodPhase(.member)
        // This candidate has won, but missed the response.
        if directory.isInUse { return }
        directory.discardJoinKey(ifAmong: info.removed)
        let token = Founding.Token(
            addresses: info.addresses.shuffled(), id: PodAdmission.tokenID,
            secret: try Files.read(Self.joinTokenFile) ?? [],
            fingerprint: bytes(hexadecimal: info.authority) ?? [])
        _ = try await Founding.join(token, member, in: directory)
        Log.kubernetes.info("joined cluster \(info.cluster)")
    }

    /// The source of the route to the API server. If that is a name or a local proxy, the default route counts.
    private static func ownAddress(toward server: IPAddress?) -> IPAddress? {
        let loopback = [IPAddress("127.0.0.1"), IPAddress("::1")]
        let sources = [server, IPAddress("198.51.100.1"), IPAddress("2001:db8::1")].map { destination in
            destination.flatMap { try? RouteNetlink().source(toward: $0) }
        }
        return sources.filter { !loopback.contains($0) }.compactMap(\.self).first
    }

    private func bootstrap(_ member: Founding.Node, on own: KubernetesNode) async throws {
        let directory = Self.directory
        if let obstacle = own.bootstrapObstacle(among: try await nodes()) { throw KubernetesError(obstacle) }
        let encrypts = ChartValues(try await client.send("GET", "\(configMaps)/\(ChartValues.name)")).encrypts ?? false
        guard encrypts || member.tunnelAddress.flatMap({ IPAddress($0) })?.family == .ipv4 else {
            throw NodeError(
                "Node \(nodeName) has no IPv4 address, which unencrypted tunnels need", "set the chart's value encrypt")
        }
        // The files come first: a ConfigMap without them would name a cluster that nobody can start.
        try directory.setPodPhase(.candidate)
        if !directory.isInUse {
            _ = try Founding.found(member, cluster: Self.tenant, in: directory, encrypts: encrypts)
        }
        var info = ClusterInfo(cluster: try directory.identity().cluster)
        info.authority = hexadecimal(try directory.authorities().first?.fingerprint ?? [])
        info.addresses = [member.apiAddress]
        try await write(info)
        try directory.setPodPhase(.member)
        Log.kubernetes.info("bootstrapped cluster \(info.cluster)")
    }
}
