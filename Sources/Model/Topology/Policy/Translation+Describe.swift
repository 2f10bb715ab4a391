// SPDX-License-Identifier: Apache-2.0
import Wire

/// Text forms of translations.
extension TranslationRule: CustomStringConvertible {
    /// As in `masquerade protocol tcp, source 10.0.0.0/8`.
    package var description: String {
        let what = condition.description
        return what.isEmpty ? "\(action)" : "\(action) \(what)"
    }
}

extension TranslationRule.Action: CustomStringConvertible {
    /// As in `dnat 10.0.1.11 port 8080`, `snat 203.0.113.1-203.0.113.4`, `masquerade`.
    package var description: String {
        switch self {
        case .destination(let target): "dnat \(target)"
        case .source(let target): "snat \(target)"
        case .masquerade(nil): "masquerade"
        case .masquerade(let ports?): "masquerade port \(ports)"
        case .accept: "accept"
        }
    }

    /// Parses ``description``. Accepts reversed ranges; validation reports them.
    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        switch (words.first, words.count) {
        case ("accept"?, 1): self = .accept
        case ("masquerade"?, 1): self = .masquerade(nil)
        case ("masquerade"?, 3) where words[1] == "port":
            guard let ports = PortRange(words[2]) else { return nil }
            self = .masquerade(ports)
        case ("dnat"?, 2...), ("snat"?, 2...):
            guard let target = TranslationTarget(words.dropFirst().joined(separator: " ")) else { return nil }
            self = words[0] == "dnat" ? .destination(target) : .source(target)
        default: return nil
        }
    }
}

extension TranslationTarget: CustomStringConvertible {
    /// As in `10.0.1.11`, `203.0.113.1-203.0.113.4 port 1024-2047`.
    package var description: String {
        let addresses = first == last ? "\(first)" : "\(first)-\(last)"
        return ports.map { "\(addresses) port \($0)" } ?? addresses
    }

    /// Parses ``description``.
    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard words.count == 1 || words.count == 3 && words[1] == "port" else { return nil }
        let ends = words[0].split(separator: "-", omittingEmptySubsequences: false).map { IPAddress(String($0)) }
        guard ends.count <= 2, let first = ends[0], let last = ends[ends.count - 1] else { return nil }
        var ports: PortRange?
        if words.count == 3 {
            guard let range = PortRange(words[2]) else { return nil }
            ports = range
        }
        self.init(first, last, ports: ports)
    }
}

extension FloatingAddress: CustomStringConvertible {
    /// As in `203.0.113.20 -> 10.0.1.12`.
    package var description: String {
        "\(address) -> \(machine)"
    }
    var machine: String { "\(target)" + (port.map { " behind \($0)" } ?? "") }
}

extension Translation {
    /// The rule at a counter index. Virtual addresses follow the other rules.
    package func rule(_ place: Int) -> (list: RuleListName.Kind, id: String, text: String)? {
        if rules.indices.contains(place) { return (.nat, rules[place].id, rules[place].description) }
        if let vip = virtual.dropFirst(place - rules.count).first { return (.vip, vip.id, vip.description) }
        guard let frontend = published.dropFirst(place - rules.count - virtual.count).first else { return nil }
        let service = "\(IPProtocol.name(of: frontend.ipProtocol)) \(frontend.ports[0])"
        if let pool = frontend.pool { return (.vip, frontend.id, "\(service) pool \(pool.name)") }
        let servers = frontend.servers.map(\.description).joined(separator: " ")
        return (.nat, frontend.id, "\(service) dnat \(servers) port \(frontend.targets[0])")
    }

}
