// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Reachability
import Store
import Topology
import Wire

/// Names that may be origins. The names of Selvage's own objects come first.
extension Topology {
    /// `nil` if the text is no origin, and doesn't look like one.
    func origin(named text: String, of tenant: String?, implying kinds: [String] = OriginName.namespacedKinds)
        throws(APIError) -> OriginName?
    {
        let found = origins(named: text, of: tenant, implying: kinds)
        if found.count > 1 {
            let some = found.prefix(4).map(\.description).joined(separator: " or ")
            throw .invalid(text, "matches \(found.count) resources", "use a more specific name, such as \(some)")
        }
        if found.isEmpty, text.count(where: { $0 == ":" }) == 1, text.first?.isLetter == true {
            throw APIError(
                .notFound,
                [
                    Problem(
                        text, "no such resource in this network",
                        remedy:
                            "write pod:, svc: or netpol:NAMESPACE/NAME, or ns: or node:NAME; host-network pods and headless Services aren't known"
                    )
                ])
        }
        return found.first
    }

    func port(namedOrMadeFor text: String, of tenant: String?) throws -> Port {
        do { return try port(named: text, of: tenant) } catch {
            guard !error.isAmbiguous, let origin = try origin(named: text, of: tenant, implying: ["pod"]) else {
                throw error
            }
            return try port(of: origin)
        }
    }

    func port(of origin: OriginName) throws(APIError) -> Port {
        let all = workloads(of: origin)
        if let own = all.first(where: { $0.ownership.origin == origin.origin }) { return own }
        let example = all.compactMap(\.ownership.origin).min().map { ", such as \($0)" } ?? ""
        throw .invalid(origin.origin, "isn't a single port", "name a pod or node\(example)")
    }

    func party(namedOrMadeFor text: String, of tenant: String?) throws -> Party {
        do { return try party(named: text, of: tenant) } catch {
            guard !error.isAmbiguous, let origin = try origin(named: text, of: tenant) else { throw error }
            return party(of: origin)
        }
    }

    /// Clients connect to a node at its host's address, and not at its attachment. `nil` for other ports.
    func address(ofNode port: Port, for viewer: String?) throws(APIError) -> IPAddress? {
        guard port.owner == Port.attachmentOwner, let origin = port.ownership.origin else { return nil }
        guard viewer == nil, let address = port.host.flatMap({ hosts[$0] })?.tunnelAddresses.values.min() else {
            throw .invalid(origin, "its address isn't part of the tenant", "write the Node's address")
        }
        return address
    }

    /// A host that accepts a published VIP; if possible, one with a member.
    func host(publishing vip: VIP) -> String? {
        let all = hosts.keys.filter { vip.isPublished(on: $0) && forwards($0) }.sorted()
        let serving = Set((pools[vip.externalPoolPath]?.members ?? []).compactMap(\.host))
        return all.first(where: serving.contains) ?? all.first
    }
}
