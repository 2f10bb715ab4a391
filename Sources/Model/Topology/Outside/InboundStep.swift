// SPDX-License-Identifier: Apache-2.0
import Wire

/// A host's part in a connection from outside to one of its addresses.
package enum InboundStep: Sendable, Equatable {
    case otherAddress
    case closed(reason: String)
    /// The host translates the packet, and sends it to a bound interface.
    case published(interface: String, ConnectionTuple, text: String)
}

/// A host's part in a connection that a router sends it.
package struct OutboundStep: Sendable {
    package var text: String
    package var isDropped = false
    /// The source with which the packet goes on, perhaps to a published port.
    package var source: IPAddress?

    package init(_ text: String, source: IPAddress? = nil) { (self.text, self.source) = (text, source) }

    package static func dropped(_ reason: String) -> OutboundStep {
        var step = OutboundStep(reason)
        step.isDropped = true
        return step
    }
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
