// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension HealthMonitor {
    /// The name that a TLS handshake asks for (SNI): servers with several names may refuse one without it.
    /// `nil` where the monitor has no name, or an address: RFC 6066 section 3 allows neither those nor a final dot.
    var serverName: String? {
        guard var name = host, IPAddress(name) == nil else { return nil }
        if name.hasSuffix(".") { name.removeLast() }
        return name.isEmpty ? nil : name
    }
}
