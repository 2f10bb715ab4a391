// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// Writes a topology as a manifest that reads back as the same topology, except for tunnel keys.
package struct ManifestWriter {
    private let topology: Topology
    private let style: Style
    private var includesManaged = false
    private var text = ""
    /// Links by device, and the ports that they stand for.
    private var links: [ObjectKey: [Value]] = [:]
    private var linked: Set<ObjectKey> = []

    private init(_ topology: Topology, _ style: Style) { (self.topology, self.style) = (topology, style) }

    /// - Parameter tenant: only this tenant's objects, without those of operators.
    package static func write(
        _ topology: Topology, tenant: String? = nil, hidesSecrets: Bool = false, includesManaged: Bool = false
    ) -> String {
        let whole = includesManaged ? topology : topology.declaringNamedWorkloads()
        var writer = ManifestWriter(whole, Style(.manifest, hidesSecrets: hidesSecrets))
        writer.includesManaged = includesManaged
        if tenant == nil { writer.writeTop() }
        writer.writeTenants(only: tenant)
        return writer.text
    }

    /// The first line of an export that a node of 0.7.0 or earlier left keys out of. The reader refuses such a file, because
    /// applying it would remove those settings.
    static let incompleteMarker = "# Incomplete: settings that this older selvage command can't read are left out.\n"

    /// The fields of one object, laid out as in a manifest.
    package static func write(fields: Value) -> String {
        var writer = ManifestWriter(Topology(), .manifest)
        for member in fields.members { writer.write(0, member.key, member.value) }
        return writer.text.isEmpty ? "{}\n" : writer.text
    }

    private mutating func writeTop() {
        for kind in ObjectKind.all where kind.layout == .top { writeFields(0, of: ObjectKey(kind, "default")) }
        for kind in ObjectKind.sections(.plain) {
            let inline = kind.layout == .mapWithDefault ? ObjectKey(kind, "default") : nil
            writeFields(0, of: inline)
            writeSection(0, kind, topology.keys(of: kind).filter { $0 != inline }.sorted())
        }
    }

    private mutating func writeTenants(only: String?) {
        let kinds = ObjectKind.sections(.ofTenant)
        let keys = kinds.flatMap { topology.keys(of: $0, tenant: only) }.sorted()
        // A link also stands for a port of another device, which may be written earlier.
        for device in keys where Link.isWritten(at: device) {
            for port in topology.parts(of: device)
            where !linked.contains(port) && isWritten(port) {
                guard let (link, peer) = Link.write(port, in: topology) else { continue }
                links[device, default: []].append(link)
                linked.formUnion([port, peer])
            }
        }
        let byTenant = Dictionary(grouping: keys, by: \.tenant)
        block(0, "tenants") { writer in
            for tenant in writer.topology.tenants where only == nil || tenant == only {
                writer.block(1, tenant) { writer in
                    for kind in ObjectKind.all where kind.layout == .inTenant && only == nil {
                        writer.writeFields(2, of: ObjectKey(kind, tenant))
                    }
                    for kind in kinds {
                        writer.writeSection(2, kind, byTenant[tenant]?.filter { $0.kind == kind } ?? [])
                    }
                    for kind in ObjectKind.all where kind.layout == .tenantField {
                        writer.writeFields(2, of: ObjectKey(kind, tenant + "/default"))
                    }
                }
            }
        }
    }

    private mutating func writeSection(_ depth: Int, _ kind: ObjectKind, _ keys: [ObjectKey]) {
        let objects = keys.compactMap { key in value(key).map { (key: key, value: $0) } }
        if objects.isEmpty { return }
        if kind.layout == .list {
            let items = objects.map { key, value in
                value.members.isEmpty
                    ? .string(key.ownName) : Value(.object([.init("name", .string(key.ownName))] + value.members))
            }
            return line(depth, "\(kind.section): \(Value.array(items).yaml)")
        }
        line(depth, kind.section + ":")
        for (key, value) in objects {
            guard kind.naming == .ofTenant, value.isObject else {
                write(depth + 1, key.ownName, value)
                continue
            }
            block(depth + 1, key.ownName) { writer in
                for member in value.members { writer.write(depth + 2, member.key, member.value) }
                if let links = writer.links[key] { writer.write(depth + 2, "links", .array(links)) }
                let parts = writer.topology.parts(of: key).filter { !writer.linked.contains($0) }
                if let kind = parts.first?.kind { writer.writeSection(depth + 2, kind, parts) }
            }
        }
    }

    private func isWritten(_ key: ObjectKey) -> Bool {
        guard let manager = topology.manager(of: key) else { return true }
        // A cluster that Helm configures has no form in manifests.
        return includesManaged && ![Topology.cluster, NeutronResource.owner].contains(manager)
            && key.kind != KubernetesCluster.kind
    }

    private func value(_ key: ObjectKey) -> Value? {
        guard let object = topology[key]?.content, isWritten(key) else { return nil }
        var value = TopologyObject(object.exported(from: topology)).value(style)
        // Another cluster would encrypt it, like its zone `default`.
        if (object as? TunnelZone)?.encrypts == false, topology.zones["default"]?.encrypts == true {
            value.members.append(.init("encrypt", false))
        }
        return value
    }

    private mutating func writeFields(_ depth: Int, of key: ObjectKey?) {
        for member in key.flatMap(value)?.members ?? [] { write(depth, member.key, member.value) }
    }

    /// A key with its value on one line. A list of records or expectations gets a line for each.
    private mutating func write(_ depth: Int, _ key: String, _ value: Value) {
        if key == "workloads", !value.members.isEmpty {
            line(depth, key + ":")
            for member in value.members { line(depth + 1, "\(quoted(member.key)): \(member.value.yaml)") }
            return
        }
        guard value.isArray, let first = value.items.first, first.isObject || key == "expect" else {
            return line(depth, "\(quoted(key)): \(value.yaml)")
        }
        line(depth, quoted(key) + ":")
        for item in value.items { line(depth + 1, "- " + item.yaml) }
    }

    /// A key with lines below it. Without any it gets `{}`, because `apply` refuses keys without a value.
    private mutating func block(_ depth: Int, _ key: String, _ body: (inout ManifestWriter) -> Void) {
        line(depth, quoted(key) + ":")
        let start = text.utf8.count
        body(&self)
        if text.utf8.count == start { text.insert(contentsOf: " {}", at: text.index(before: text.endIndex)) }
    }

    private mutating func line(_ depth: Int, _ content: String) {
        text += String(repeating: "  ", count: depth) + content + "\n"
    }
}
