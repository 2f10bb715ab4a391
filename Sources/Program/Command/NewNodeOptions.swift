// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import Founding
import Netlink
import Store
import Wire

/// Options for a new node.
struct NewNodeOptions: ParsableArguments {
    /// Keeps the name of the computer that generates help and man pages out of them.
    struct Name: ExpressibleByArgument {
        let argument: String
        var defaultValueDescription: String { "the name of the host" }
    }

    @Option(name: .customLong("name"), help: "Name of the node.")
    var givenName = Name(argument: ClusterCommand.hostName)
    @Option(
        help: """
            This host's IP address for peer, API and tunnel traffic. Default: the source address of the route to the \
            cluster when joining, otherwise the address of the default route's interface.
            """
    )
    var address: String?
    @Option(help: "Port for node-to-node traffic.") var peerPort = 7420
    @Option(help: "Port for the HTTP API.") var apiPort = 7421
    @Option(help: "Tunnel endpoint address, if different from --address; \"none\" for a node that forwards no traffic.")
    var tunnelAddress: String?
    @Option(help: "The node's data directory.") var data = NodeDirectory.standard

    @Flag(help: "Allow addresses that aren't configured on this host, for example behind NAT.") var anyAddress =
        false

    var name: String { givenName.argument }

    /// Refuses addresses at which other nodes wouldn't find this host.
    ///
    /// - Parameter mayComeLater: only warns of an address outside the host's networks. A routed underlay adds it when the node starts.
    func checkAddresses(of node: Founding.Node, mayComeLater: Bool) throws {
        guard !anyAddress, let all = try? RouteNetlink().addresses() else { return }
        for text in Set([splitAddress(node.peerAddress)?.host, node.tunnelAddress].compactMap(\.self)).sorted()
        where !text.hasPrefix("127.") {
            guard let wanted = IPAddress(text), !all.contains(where: { $0.own == wanted }) else { continue }
            let others = all.filter {
                $0.own.family == wanted.family && $0.link != "lo" && $0.own.v6?.isLinkLocal != true
            }
            let reason =
                "\(text) is not on any interface of this host"
                + others.prefix(8).map { "; \($0.link) has \($0.own)" }.joined()
            guard mayComeLater, !all.contains(where: { $0.network.contains(wanted) }) else {
                throw Complaint(
                    "\(reason)", remedy: "correct it, or add --any-address if the host is behind NAT or gets it later")
            }
            note("warning: \(reason)")
            try confirm("Use it anyway?", false)
        }
    }

    /// The new node, with a default address if none was given.
    ///
    /// - Parameter peers: addresses of the cluster to join, `address:port`.
    func resolve(toward peers: [String] = []) throws -> Founding.Node {
        if let address { return node(at: address) }
        let candidates = try RouteNetlink().nodeAddresses(
            toward: peers.compactMap { splitAddress($0).flatMap { IPAddress($0.host) } })
        guard candidates.count == 1, let only = candidates.first else {
            let found = candidates.prefix(8).map { "\($0.own) on \($0.link)" }.joined(separator: ", ")
            throw Complaint(
                "can't choose an address: this host has \(found.isEmpty ? "no usable one" : found)",
                remedy: "pass --address",
                ExitStatus.usage)
        }
        note("using address \(only.own) of \(only.link); pass --address to override")
        return node(at: "\(only.own)")
    }

    /// For `--if-needed`: the directory's node, if it has one. Throws if that node contradicts the options. Addresses count
    /// only if they were given, because a node follows its host to a new address.
    func existingNode() throws -> NodeDirectory.Identity? {
        let directory = NodeDirectory(data)
        guard directory.isInUse else { return nil }
        let identity = try directory.identity()
        let (peer, api) = (splitAddress(identity.peerAddress), splitAddress(identity.apiAddress))
        let settings: [(option: String, wanted: String?, actual: String?)] = [
            ("--name", name, identity.name), ("--address", address, peer?.host),
            ("--peer-port", "\(peerPort)", peer?.port.description), ("--api-port", "\(apiPort)", api?.port.description),
            ("--tunnel-address", tunnelAddress, identity.tunnelAddress),
        ]
        func canonical(_ text: String) -> String { IPAddress(text)?.description ?? text }
        for case (let option, let wanted?, let actual) in settings
        where canonical(wanted) != canonical(actual ?? "none") {
            throw mismatch("has \(option) \(actual ?? "none"), not \(wanted)")
        }
        return identity
    }

    /// For `--rejoin`, which keeps a node's name and ports. An option at its default counts as omitted.
    func refuseChanges(of identity: NodeDirectory.Identity) throws {
        let defaults = try Self.parse([])
        let settings: [(option: String, isGiven: Bool, isKept: Bool)] = [
            ("--name", name != defaults.name, name == identity.name),
            ("--peer-port", peerPort != defaults.peerPort, peerPort == splitAddress(identity.peerAddress)?.port),
            ("--api-port", apiPort != defaults.apiPort, apiPort == splitAddress(identity.apiAddress)?.port),
        ]
        if let changed = settings.first(where: { $0.isGiven && !$0.isKept }) {
            throw Complaint("--rejoin keeps the node's settings: omit \(changed.option)", ExitStatus.usage)
        }
    }

    func mismatch(_ difference: String) -> Complaint {
        Complaint(
            "\(data): the existing node \(difference)",
            remedy: "correct the command; or remove that node from its cluster, and delete the directory"
        )
    }

    private func node(at address: String) -> Founding.Node {
        let host = address.contains(":") && !address.hasPrefix("[") ? "[\(address)]" : address
        return Founding.Node(
            name: name, peerAddress: "\(host):\(peerPort)", apiAddress: "\(host):\(apiPort)",
            tunnelAddress: tunnelAddress == "none" ? nil : tunnelAddress ?? address)
    }

    mutating func validate() throws {
        if !isValidName(name) { throw ValidationError("--name \(name): use up to 63 letters, digits, -, _ and .") }
        for port in [peerPort, apiPort] where !(1...65_535).contains(port) {
            throw ValidationError("\(port) is not a valid port: use 1 to 65535")
        }
        for case let text? in [address, tunnelAddress == "none" ? nil : tunnelAddress] {
            guard IPAddress(text) != nil else {
                throw ValidationError(
                    "\(text) is not a valid IP address: use an address such as 192.0.2.1 or 2001:db8::1")
            }
        }
        if peerPort == apiPort { throw ValidationError("--peer-port and --api-port must differ") }
    }
}

extension RouteNetlink {
    /// The best addresses for a new node. Several mean that the operator has to choose.
    fileprivate func nodeAddresses(toward peers: [IPAddress]) throws -> [Address] {
        let stable = try addresses().filter { $0.isSteady && $0.own.v6?.isLinkLocal != true }
        if let source = peers.compactMap({ try? source(toward: $0) }).first {
            // The kernel prefers temporary IPv6 addresses, which don't last.
            return stable.first { $0.own == source }.map { [$0] } ?? stable.filter { $0.network.contains(source) }
        }
        guard peers.isEmpty else { return [] }
        // IPv4 comes first, because unencrypted tunnels need it.
        let usable = stable.filter { $0.link != "lo" }
        let routes = try defaultRoutes().sorted { $0.metric < $1.metric }
        let route = routes.first { $0.family == .ipv4 } ?? routes.first
        let uplinks = try links().filter { route?.links.contains($0.index) ?? true }.map(\.name)
        let candidates = usable.filter { uplinks.contains($0.link) }
        let ipv4 = candidates.filter { $0.own.family == .ipv4 }
        return ipv4.isEmpty ? candidates : ipv4
    }
}

extension Founding.Node {
    /// The MTU of the NIC that the node's tunnels use; `nil` if that is unknown, or if they stay on this computer.
    var nicMTU: Int? {
        guard let text = tunnelAddress, !text.hasPrefix("127."), text != "::1", let address = IPAddress(text) else {
            return nil
        }
        return try? RouteNetlink().nicMTU(of: address)
    }
}
