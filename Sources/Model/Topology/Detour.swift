// SPDX-License-Identifier: Apache-2.0
import Wire

/// An alternative address for a host with unreachable tunnel addresses.
package struct Detour: Sendable, Hashable {
    /// A reachable address, if one is known.
    package var address: IPAddress?
    package var down: Set<IPAddress> = []

    package init() {}

    /// The address to use for `host`. Names and non-tunnel addresses are unchanged.
    package func replacing(_ host: String) -> String {
        guard let known = IPAddress(host), down.contains(known), let address else { return host }
        return "\(address)"
    }
}
