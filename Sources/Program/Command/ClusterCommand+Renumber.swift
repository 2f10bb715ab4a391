// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Founding
import Manifest
import Netlink
import Topology
import Wire

extension ClusterCommand {
    /// `selvage cluster renumber`.
    struct Renumber: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "renumber", abstract: "Change the underlay IP addresses of hosts.",
            discussion: """
                On each host whose address changes: stop the node, reconfigure the host's address, run this command \
                with the new addresses of all affected hosts, and start the node. To correct a mistake, run the \
                command again. See docs/how-to/renumbering.md.

                    selvage cluster renumber n1=198.51.100.1 n2=198.51.100.2
                """)
        @OptionGroup var output: OutputOptions
        @Argument(
            help: "New peer and API addresses, as HOST=ADDRESS. Tunnels that used the old address are updated too.")
        var addresses: [String] = []
        @Option(help: "A new tunnel address, as HOST=ADDRESS or HOST/ZONE=ADDRESS; may be repeated.")
        var tunnel: [String] = []
        @Option(help: "The node's data directory.") var data = NodeDirectory.standard
        @Flag(help: "Allow addresses that aren't configured on this host, for example behind NAT.")
        var anyAddress = false

        func validate() throws { _ = try renumbering() }

        private func renumbering() throws -> Renumbering {
            if addresses.isEmpty, tunnel.isEmpty {
                throw ValidationError("specify the new addresses, such as n1=198.51.100.1")
            }
            var result = Renumbering(addresses: [:])
            for text in addresses {
                let (host, address) = try Self.split(text)
                guard result.addresses.updateValue(address, forKey: host) == nil else {
                    throw ValidationError("\(host) is named twice")
                }
            }
            for text in tunnel {
                let (place, address) = try Self.split(text)
                let parts = place.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
                let zone = parts.count == 2 ? String(parts[1]) : "default"
                guard result.tunnels[String(parts[0]), default: [:]].updateValue(address, forKey: zone) == nil else {
                    throw ValidationError("--tunnel \(place) is named twice")
                }
            }
            return result
        }

        private static func split(_ text: String) throws -> (name: String, address: IPAddress) {
            let parts = text.split(separator: "=", maxSplits: 1)
            guard parts.count == 2, let address = IPAddress(String(parts[1])) else {
                throw ValidationError(
                    "\(text): expected a host and its address, such as n1=198.51.100.1 or n1=2001:db8::1")
            }
            guard address.v4?.isBroadcast != true, !address.isMulticast, address.high | address.low != 0,
                address.v6?.isLinkLocal != true
            else { throw ValidationError("\(text): other hosts can't connect to \(address)") }
            return (String(parts[0]), address)
        }

        func perform() async throws {
            let directory = NodeDirectory(data)
            let present = Set(try RouteNetlink().addresses().map(\.own))
            let hosts = try Founding.renumber(directory, try renumbering(), present: present) { own in
                if !anyAddress { try Self.refuse(missing: own.subtracting(present), directory) }
            }
            try output.show(hosts) {
                output.table(
                    ["NODE", "PEER ADDRESS", "API ADDRESS", "TUNNEL ADDRESSES"],
                    hosts.sorted { $0.key < $1.key }.map { name, host in
                        let tunnels = host.tunnels.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
                        return [name, host.peer, host.api, tunnels.joined(separator: ", ")]
                    })
                let start = data == NodeDirectory.standard ? "systemctl start selvage" : "selvage node --data \(data)"
                print("Start this node to store the new addresses in the cluster: \(start)")
            }
        }

        /// Refuses addresses at which other nodes wouldn't find this host. A routed underlay adds its own at the start.
        private static func refuse(missing: Set<IPAddress>, _ directory: NodeDirectory) throws {
            let file = directory.underlayFile(nil)
            let routed = try file.map { try ManifestReader.readUnderlay(path: $0).loopbacks } ?? []
            guard let address = missing.subtracting(routed).filter({ !"\($0)".hasPrefix("127.") }).min() else { return }
            throw Complaint(
                """
                this node would use \(address), which is not on any interface of this host\
                \(file.map { " and is not a loopback in \($0)" } ?? ""); nothing was changed
                    specify this host's new address, with --tunnel if its tunnels need another one; \
                or add --any-address if the host is behind NAT or gets the address later
                """)
        }
    }
}
