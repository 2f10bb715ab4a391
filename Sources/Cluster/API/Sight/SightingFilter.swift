// SPDX-License-Identifier: Apache-2.0
import Answers
import Reachability
import Topology
import Wire

/// The words of a filter, all of which must fit.
struct SightingFilter {
    private struct Word {
        var text: String
        var network: Prefix?
        /// The port that it names. Packets for its addresses fit too, wherever in its tenant they end.
        var port: Port?
        var origins: [OriginName] = []
        /// Set if it could be a DNS name with several labels.
        var domain: DomainPattern?
    }
    private let words: [Word]
    private let topology: Topology
    private let tenant: String?

    static let mostWords = 8

    init(_ text: String, in topology: Topology, of tenant: String?) {
        self.topology = topology
        self.tenant = tenant
        words = text.split(separator: " ").map(String.init).map { text in
            var word = Word(
                text: text, network: IPAddress(text).map { Prefix($0) } ?? (try? Prefix(parsing: text)),
                port: try? topology.port(namedOrMadeFor: text, of: tenant))
            let origins = topology.origins(named: text, of: tenant)
            if !origins.isEmpty, (try? topology.party(named: text, of: tenant)) == nil { word.origins = origins }
            if text.contains("."), word.port == nil { word.domain = try? DomainPattern(parsing: text) }
            return word
        }
    }

    /// The first word that fits nothing there is.
    var unknownWord: String? {
        let known = Set((0...UInt8.max).map(IPProtocol.name) + ["arp", "ipv4", "ipv6", "outside"])
        return words.first { word in
            if word.network != nil || word.port != nil || word.domain != nil || !word.origins.isEmpty
                || known.contains(word.text)
                || UInt16(word.text.trimmingPrefix(":")) != nil
            {
                return false
            }
            return !topology.ports.values.contains { port in
                tenant ?? port.path.device.tenant == port.path.device.tenant
                    && (port.host == word.text || Self.name("\(port.path)", has: word.text))
            }
        }?.text
    }

    func accepts(_ what: Sighting.Packets) -> Bool {
        words.allSatisfy { word in
            if let network = word.network {
                return [what.source, what.destination].contains {
                    $0.flatMap { IPAddress($0) }.map(network.contains) == true
                }
            }
            if let port = word.port, what.to?.hasPrefix(port.path.device.tenant + "/") == true,
                port.addresses.contains(where: { "\($0.address)" == what.destination })
            {
                return true
            }
            if let domain = word.domain, let name = what.query ?? what.domain, Set([domain]).matches(name) {
                return true
            }
            if !word.origins.isEmpty { return word.origins.contains(where: what.involves) }
            return [what.host, what.protocol, what.port?.description, what.port.map { ":\($0)" }].contains(word.text)
                || [what.from ?? "outside", what.to ?? ""].contains { Self.name($0, has: word.text) }
        }
    }

    private static func name(_ name: String, has part: String) -> Bool { "/\(name)/".contains("/\(part)/") }
}

extension Sighting.Packets {
    fileprivate func involves(_ name: OriginName) -> Bool {
        func has(_ origins: [String?], at port: String?) -> Bool {
            port?.hasPrefix("\(name.tenant ?? "")/") == true
                && (origins.contains(where: name.covers) || policies?.contains(name.origin) == true)
        }
        return has([fromOrigin, vipOrigin], at: from) || has([toOrigin], at: to)
    }
}
