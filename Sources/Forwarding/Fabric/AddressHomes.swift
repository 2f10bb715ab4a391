// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// The bridge of each address that only one machine of a tenant has.
package struct AddressHomes: Sendable {
    private struct Key: Hashable {
        var tenant: Tag
        var address: IPAddress
    }
    /// The number of ports with an address, and the XOR of their bridges' tags.
    private var owners = TreeDictionary<Key, (count: Int, bridges: UInt64)>()

    package init() {}

    /// Verdicts that depend on the result have ``tag(_:of:)``.
    package func bridge(of address: IPAddress, in tenant: Tag) -> Tag? {
        owners[Key(tenant: tenant, address: address)].flatMap { $0.count == 1 ? Tag(bits: $0.bridges) : nil }
    }

    package static func tag(_ address: IPAddress, of tenant: Tag) -> Tag {
        Tag(bits: mix(mix(address.high ^ 0x40e5_0000_0000_0037, address.low ^ 0x9e37_79b9_7f4a_7c15), tenant.bits))
    }

    /// Returns the tags of addresses that got a second port.
    package mutating func update(_ difference: TopologyDifference) -> [Tag] {
        var tags: [Tag] = []
        for change in difference.portChanges {
            for case (let port?, let step) in [(change.before, -1), (change.after, 1)] where port.kind == .bridge {
                for own in port.addresses {
                    let key = Key(tenant: .tenant(change.path.device.tenant), address: own.address)
                    var entry = owners[key] ?? (0, 0)
                    entry.count += step
                    entry.bridges ^= Tag.bridge(change.path.device).bits
                    owners[key] = entry.count == 0 ? nil : entry
                    if entry.count == 2 { tags.append(Self.tag(key.address, of: key.tenant)) }
                }
            }
        }
        return tags
    }
}
