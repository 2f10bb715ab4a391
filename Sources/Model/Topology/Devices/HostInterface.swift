// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A network interface of a host.
package struct HostInterface: Record {
    package var host: String
    package var interface: String

    package static let blank = HostInterface(host: "", interface: "")
    package static let fields: [Field] = [
        Field("host", \.host, .name, "Host name").required(),
        Field("interface", \.interface, .checked("the name of an interface", isValid), "Interface name on that host")
            .required(),
    ]

    package init(host: String, interface: String) { (self.host, self.interface) = (host, interface) }

    package static func isValid(_ name: String) -> Bool {
        (1...15).contains(name.utf8.count) && !name.contains("/") && !name.utf8.contains { $0 <= 0x20 || $0 == 0x7f }
    }
}

extension PortPath {
    /// The host's interface for a machine of a lab, at most 15 bytes: a readable part, and four digits that distinguish
    /// ports of the same name.
    package var labInterface: String {
        let digits = String(stableHash(description) & 0xffff | 0x10000, radix: 16).dropFirst()
        return "\(name.prefix(10))-\(digits)"
    }
}

extension Port {
    /// The interface that the port is bound to.
    package var binding: HostInterface? {
        if case .exterior(let host, let interface) = attachment { .init(host: host, interface: interface) } else { nil }
    }

    /// The port's interface on a host: the bound one, or the one that waits for the machine.
    package func interface(on host: String) -> String? {
        self.host == host ? interface : next?.host == host ? next?.interface : nil
    }

    /// Binds the port to ``next``, with the same machine; without one, unbinds it.
    package mutating func advance() {
        attachment = next.map { .exterior(host: $0.host, interface: $0.interface) } ?? .none
        if next == nil {
            forgetMAC()
            (keep, published) = (nil, [])
            container = nil
        }
        if learnedAt != nil { learnedAt = 0 }
        next = nil
    }
}

extension Topology {
    /// The port that is bound to an interface, or waits there.
    package func port(at place: HostInterface) -> Port? {
        ports.bound(to: place.host, interface: place.interface).first.flatMap { ports[$0] }
            ?? ports.moving.lazy.compactMap { ports[$0] }.first { $0.next == place }
    }

    func checkNextBindings(_ found: inout [Problem]) {
        var taken: [HostInterface] = []
        for path in ports.moving.sorted() {
            guard let port = ports[path], let next = port.next else { continue }
            let (waits, remedy) = (
                "has a pending binding to \(next.interface) of \(next.host)", "use selvage bind to bind it immediately"
            )
            if !port.mayAwaitBinding {
                found.add(path, "\(waits), but is not a workload port", remedy: remedy)
            } else if hosts[next.host] == nil {
                found.add(path, "host \(next.host) does not exist", remedy: "selvage get hosts lists them")
            } else if taken.contains(next) || !ports.bound(to: next.host, interface: next.interface).isEmpty {
                found.add(path, "\(waits), which another port also uses", remedy: "an interface belongs to one port")
            }
            taken.append(next)
        }
    }
}

extension Port {
    fileprivate var mayAwaitBinding: Bool {
        switch role {
        case .workload, .link, .sharedNIC, .hostAttachment: kind == .bridge
        case .segment, .vxlan, .uplink, .daemon, .hostEgress, .monitor, .routerInterface: false
        }
    }
}

/// Up to 15 hexadecimal digits that follow from a text.
package func shortHash(_ text: String, _ digits: Int) -> String {
    String(String(stableHash(text) | 1 << 63, radix: 16).suffix(digits))
}
