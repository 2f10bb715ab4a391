// SPDX-License-Identifier: Apache-2.0
import Answers
import Wire

/// The addresses that hosts behind NAT send from. Such an address is the source of the host's authenticated connection to this node.
/// Tunnel packets never add one.
///
/// A host that has a second card for nodes connects from an unlisted address too. Its tunnels work as listed, and that ends the
/// address's rights.
package struct TranslatedSources: Sendable, Equatable {
    /// The latest facts about another host.
    package struct Sighting: Sendable {
        /// Id of the host's node. A new node under an old name inherits nothing.
        package var node: String
        /// Source of the node's latest connection in this run; `nil` if it hasn't connected.
        package var source: IPAddress?
        package var tunnelAddresses: [IPAddress]
        /// Whether probes arrive through all its tunnels, which they do only from the listed addresses.
        package var tunnelsWork: Bool

        package init(node: String, source: IPAddress?, tunnelAddresses: [IPAddress], tunnelsWork: Bool) {
            self.node = node
            self.source = source
            self.tunnelAddresses = tunnelAddresses
            self.tunnelsWork = tunnelsWork
        }
    }

    /// By id of the node.
    package private(set) var addresses: [String: IPv4Address]
    /// Sources of connections that proved to be no translation, by id of the node.
    private var untranslated: [String: IPAddress] = [:]

    /// - Parameter addresses: those of an earlier run. Each holds until its node connects again.
    package init(_ addresses: [String: IPv4Address] = [:]) { self.addresses = addresses }

    /// Follows the facts about all other hosts, and forgets hosts that aren't among them.
    package mutating func update(_ sightings: [Sighting]) {
        var next = TranslatedSources()
        for host in sightings {
            guard let source = host.source else {
                next.addresses[host.node] = addresses[host.node]
                continue
            }
            if host.tunnelAddresses.contains(source) { continue }
            if host.tunnelsWork || untranslated[host.node] == source {
                next.untranslated[host.node] = source
            } else {
                next.addresses[host.node] = source.v4
            }
        }
        self = next
    }
}
