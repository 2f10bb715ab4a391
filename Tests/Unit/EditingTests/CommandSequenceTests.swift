// SPDX-License-Identifier: Apache-2.0
import Manifest
import TestSupport
import Testing
import Topology

/// The rule: any sequence of commands gives the same export as the manifest that a person would have written instead.
@Suite struct CommandSequenceTests {
    @Test(arguments: 0..<UInt64(scaled(30))) func `commands and the equivalent manifest give the same export`(
        _ run: UInt64
    ) throws {
        var author = ManifestAuthor(random: SeededRandom(seed: SeededRandom.seed &+ run))
        var (topology, lines) = (Topology(), [String]())
        for _ in 0..<80 {
            guard let line = author.nextCommand() else { continue }
            lines.append(line)
            topology = try topology.running(line)
            let expected = try ManifestReader.read(author.manifest, file: "m").topology
            try #require(
                ManifestWriter.write(topology, tenant: "t") == ManifestWriter.write(expected, tenant: "t"),
                "SELVAGE_SEED=\(SeededRandom.seed):\n\(lines.joined(separator: "\n"))")
        }
        #expect(lines.count > 30)
    }
}

/// Keeps a manifest as text, and makes each change there by hand. It shares no code with the editor.
private struct ManifestAuthor {
    /// Names stand in the text as `<NUMBER>`, so a rename is one entry of `names`.
    private struct Object {
        var kind: String
        var bridge: Int?
        var values: [String: String] = [:]
        var lists: [String: [String]] = [:]
    }

    var random: SeededRandom
    private var objects = [Object(kind: "tenant")]
    private var names = ["t"]
    private var serial = 0

    init(random: SeededRandom) { self.random = random }

    private mutating func any(_ kind: String) -> Int? {
        objects.indices.filter { objects[$0].kind == kind }.randomElement(using: &random)
    }
    private mutating func name(_ kind: String) -> String { any(kind).map(local) ?? "?" }
    private func local(_ index: Int) -> String { (objects[index].bridge.map { "<\($0)>/" } ?? "") + "<\(index)>" }
    private func head(_ index: Int) -> String { objects[index].kind + (index == 0 ? " t" : " t/" + local(index)) }

    private func spelled(_ text: String) -> String {
        text.split(omittingEmptySubsequences: false) { $0 == "<" || $0 == ">" }.enumerated().map {
            $0 % 2 == 0 ? String($1) : names[Int($1) ?? 0]
        }.joined()
    }

    mutating func nextCommand() -> String? {
        serial += 1
        let action = serial <= 10 ? 0 : Int.random(in: 0..<12, using: &random)
        if action == 0 { return create() }
        let index = Int.random(in: objects.indices, using: &random)
        switch action {
        case 1...2:
            guard index > 0 else { return nil }
            defer { names[index] = "n\(serial)" }
            return spelled("rename \(head(index)) n\(serial)")
        case 3...5:
            guard let (key, value) = settings(index).randomElement(using: &random), !value.contains("?") else {
                return nil
            }
            let resets = key != "subnet" && objects[index].values[key] != nil && Bool.random(using: &random)
            objects[index].values[key] = resets ? nil : value
            return spelled("set \(head(index)) \(key)=\(resets ? "" : value)")
        case 6...7:
            guard let key = objects[index].lists.keys.sorted().randomElement(using: &random),
                let item = objects[index].lists[key]?.randomElement(using: &random)
            else { return nil }
            objects[index].lists[key]?.removeAll { $0 == item }
            return spelled("remove \(head(index)) \(key) \(item)")
        default:
            guard let (key, item) = items(index).randomElement(using: &random), !item.contains("?"),
                key != "links" || !objects.contains(where: { $0.lists[key]?.contains(item) == true })
            else { return nil }
            if objects[index].lists[key]?.contains(item) != true { objects[index].lists[key, default: []].append(item) }
            return spelled("add \(head(index)) \(key) \(item)")
        }
    }

    private mutating func create() -> String {
        let kinds = ["bridge", "port", "router", "security-group", "chain", "pool", "address-group"]
        var object = Object(kind: kinds[(serial - 1) % kinds.count])
        if object.kind == "port" { object.bridge = any("bridge") }
        if object.kind == "bridge" { object.values = ["subnet": "10.\(serial).0.0/24"] }
        if object.kind == "router" { object.values = ["outside": "hosts"] }
        objects.append(object)
        names.append("n\(serial)")
        return spelled("create \(head(objects.count - 1)) " + object.values.map { "\($0)=\($1)" }.joined())
    }

    private mutating func settings(_ index: Int) -> [(String, String)] {
        switch objects[index].kind {
        case "tenant": [("protected", "true")]
        case "bridge":
            [
                ("subnet", "10.\(serial).0.0/24,fd00:\(serial)::/64"), ("dhcp", "true"), ("dns", "yes"),
                ("inbound", name("chain")), ("security", name("security-group")),
            ]
        case "port":
            [
                ("address", "10.1.0.\(serial + 1)/24"), ("enabled", "false"), ("vlan", "\(serial)"),
                ("outbound", name("chain")),
            ]
        case "router": [("inbound", name("chain")), ("near", "true")]
        case "pool": [("algorithm", "maglev"), ("persistence", "2m")]
        default: []
        }
    }

    private mutating func items(_ index: Int) -> [(String, String)] {
        switch objects[index].kind {
        case "tenant":
            [
                ("expect", "\(name("port"))_cannot_reach_group_\(name("security-group"))"),
                ("expect", "outside_reaches_\(name("bridge"))_TCP_80"),
            ]
        case "port": [("security", name("security-group")), ("aliases", "a\(serial % 3)")]
        case "router":
            [
                ("links", name("bridge")), ("routes", "to=172.16.\(serial).0/24 type=reject"),
                ("publish", "port=\(serial),\(1000 + serial) to=\(name("port"))"),
                ("vips", "address=203.0.113.\(serial) port=80 pool=\(name("pool"))"),
            ]
        case "security-group":
            [
                ("in", "protocol=TCP port=\(serial % 3 + 1),443"), ("in", "group=\(name("security-group"))"),
                ("out", "addressGroup=\(name("address-group"))"),
            ]
        case "chain":
            [
                ("rules", "inPort=\(name("port")) action=drop"),
                ("rules", "id=r\(serial) notTraversed=\(name("router")) action=log"),
                ("rules", "sourceGroup=\(name("address-group")) inPortGroup=\(name("security-group")) action=accept"),
                ("rules", "action=jump_\(any("chain").flatMap { $0 < index ? local($0) : nil } ?? "?")"),
            ]
        case "pool":
            [
                ("members", "10.1.0.\(serial)"), ("members", name("port")),
                ("members", "group=\(name("security-group")) port=8080"),
            ]
        case "address-group": [("addresses", "192.0.2.\(serial % 4)")]
        default: []
        }
    }

    var manifest: String { spelled("tenants: { t: \(yaml(0)) }") }

    private func yaml(_ index: Int) -> String {
        func value(_ text: some StringProtocol) -> String {
            let all = text.split(separator: ",").map { "'\(String($0.map { $0 == "_" ? " " : $0 }))'" }
            return all.count == 1 ? all[0] : "[\(all.joined(separator: ", "))]"
        }
        func list(_ items: [String]) -> String {
            let all = items.map { item in
                let pairs = item.split(separator: " ").map { $0.split(separator: "=") }
                return item.contains("=")
                    ? "{ \(pairs.map { "\($0[0]): \(value($0[1]))" }.joined(separator: ", ")) }" : value(item)
            }
            return "[\(all.joined(separator: ", "))]"
        }
        let object = objects[index]
        if ["chain", "address-group"].contains(object.kind) { return list(object.lists.first?.value ?? []) }
        var members =
            object.values.map { "\($0): \(value($1))" }
            + object.lists.filter { !$1.isEmpty }.map { "\($0): \(list($1))" }
        for (kind, parts) in Dictionary(
            grouping: objects.indices.dropFirst().filter { objects[$0].bridge ?? 0 == index }, by: { objects[$0].kind })
        {
            members.append(
                "\(ObjectKind.named(kind)?.section ?? ""): { \(parts.map { "<\($0)>: \(yaml($0))" }.joined(separator: ", ")) }"
            )
        }
        return "{ \(members.sorted().joined(separator: ", ")) }"
    }
}
