// SPDX-License-Identifier: Apache-2.0
import Wire

/// A host's part in a connection from outside to one of its addresses.
package enum InboundStep: Sendable, Equatable {
    case otherAddress
    case closed(reason: String)
    /// The host translates the packet, and sends it to a bound interface.
    case published(interface: String, ConnectionTuple, text: String)
}

extension Topology {
    /// The routers that `outside`, `gw/outside` or `shop/gw/outside` may stand for; `nil` for other names.
    package func routers(outside name: String, of tenant: String?) -> [DevicePath]? {
        let parts = name.split(separator: "/")
        guard let last = parts.last, last == "outside" || last.hasSuffix("%outside"),
            (try? port(named: name, of: tenant)) == nil
        else { return nil }
        let end = parts.dropLast().map { "/\($0)" }.joined()
        let found = outsideRouters.map(\.path).filter { tenant ?? $0.tenant == $0.tenant && "/\($0)".hasSuffix(end) }
        return found.isEmpty && parts.count > 1 ? nil : found
    }
}
