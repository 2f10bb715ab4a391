// SPDX-License-Identifier: Apache-2.0
import Wire

/// Decides whether a node that the others no longer reach may move to the address that they see it connect from.
struct AddressMove {
    struct LocalAddress {
        var address: IPAddress
        var network: Prefix
        /// False for temporary and deprecated IPv6 addresses.
        var isStable = true
    }

    var old: IPAddress
    var observed: Set<IPAddress>
    var local: [LocalAddress]
    /// The host's addresses in its other networks, which its connections may fall back to.
    var others: Set<IPAddress> = []
    var isEncrypted = false
    var isEnabled = true
    var hasKnownNIC = true

    /// Empty if nothing points to a new address. A host that only lost one of its networks has none.
    var candidates: [IPAddress] {
        if local.contains(where: { $0.address == old && $0.isStable }) { return [] }
        let found = observed.filter { $0.family == old.family }.compactMap { seen -> IPAddress? in
            guard local.contains(where: { $0.address == seen && !$0.isStable }) else { return seen }
            return local.first { $0.isStable && $0.network.contains(seen) }?.address
        }
        return found.filter { $0 != old && !others.contains($0) }.sorted()
    }

    func isLocal(_ address: IPAddress) -> Bool { local.contains { $0.address == address } }

    /// The reason why the move needs an operator.
    func obstacle(to new: IPAddress) -> String? {
        if !hasKnownNIC { return "the host's NICs have changed, so it may be a clone" }
        if !isEnabled { return "the node runs with --no-follow-address" }
        // Unencrypted tunnels trust whoever has the address, and anybody can relay a TCP connection.
        return isEncrypted || isLocal(new) ? nil : "unencrypted tunnels don't follow a host behind NAT"
    }
}
