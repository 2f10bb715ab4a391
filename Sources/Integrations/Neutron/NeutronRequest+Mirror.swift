// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// The requests of Neutron's driver.
extension NeutronRequest {
    func mirror(_ edit: inout TopologyEdit) throws -> Value {
        guard project == nil else { throw NeutronError.forbidden("the mirror") }
        switch (method, path.dropFirst().joined(separator: "/")) {
        case ("GET", ""):
            return [
                "serial": .integer(Cloud(edit.topology).serial), "mtu": .integer(edit.topology.roomInTunnels),
                "hosts": .array(edit.topology.hosts.keys.sorted().map(Value.string)),
            ]
        case ("GET", "ports"): return forwarding.report(in: edit.topology)
        case ("POST", ""): return try copy(&edit)
        case ("PUT", "comparison"):
            try Mirroring(edit.topology).configure(body["settings"] ?? .null, &edit)
            return [:]
        default: throw unknown
        }
    }

    /// Takes resources from workers that read and send at the same time, so that any reading may be outdated.
    ///
    /// * Only resources that were read by their ids are changed. Absence from a list proves nothing: the list may be older.
    /// * A lower `revision_number` doesn't replace a higher one, unless the worker had `seen` the higher one before it
    ///   read. Then the database was restored.
    /// * The answer names in `again` all that differed, and the worker reads that anew until nothing differs. So the
    ///   last writer of a resource always checks its own work.
    private func copy(_ edit: inout TopologyEdit) throws -> Value {
        var mirroring = try Mirroring(edit.topology)
        // Afterwards only comparisons change them, so that servers with different settings don't with each request.
        if let settings = body["settings"], DriverSettings(edit.topology) == nil {
            try mirroring.configure(settings, &edit)
        }
        let scopes = body.list("scopes")
        let named = Set(scopes.flatMap { $0["filter"]?.list("id") ?? [] }.compactMap(\.text))
        let differing = try mirroring.changes(scopes)
        var newer: Value = [:]
        let certain = differing.filter { reference, resource in
            guard named.contains(reference.id) else { return false }
            guard let stored = mirroring.cloud[reference.kind, reference.id]?.number("revision_number"),
                let read = resource?.number("revision_number"), read < stored
            else { return true }
            newer[reference.id] = .integer(stored)
            return body["seen"]?.number(reference.id) == stored
        }
        let refused = mirroring.apply(certain, &edit)
        let again = Dictionary(grouping: differing.map(\.reference).filter { refused[$0.id] == nil }, by: \.kind.plural)
        return [
            "refused": refused, "seen": newer,
            "again": Value(.object(again.map { .init($0.key, .array($0.value.map { .string($0.id) })) })),
        ]
    }
}
