// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Some settings of a container's or guest's port. `nil` leaves a setting as it is.
///
/// With a ``name``, this is a *declaration*: an entry of a bridge's `workloads`, which outlives the ports that it applies to.
package struct WorkloadSettings: Sendable, Equatable {
    /// A workload's name or a pattern with `*`, in lower case.
    package var name = ""
    package var addresses: [InterfaceAddress]?
    package var security: Set<String>?
    var allowed: Set<AllowedAddress>?
    var groups: Set<String>?
    var inbound: String??
    var outbound: String??
    var egress: String??
    package var aliases: Set<String>?
    var quality: PortQuality?
    var labels: [String: String]?
    package var isEnabled: Bool?

    /// The first command format that has declarations.
    package static let format: UInt8 = 15
    package static let maxPerBridge = 1024

    package init(name: String = "") { self.name = name }

    package var isEmpty: Bool { self == WorkloadSettings(name: name) }
    var isPattern: Bool { name.utf8.contains(UInt8(ascii: "*")) }
}

/// Connects one key of ``WorkloadSettings`` with the same key of a port.
struct WorkloadSetting: @unchecked Sendable {  // The closures capture only key paths.
    let field: WorkloadSettings.Field
    let differs: (Port, Port) -> Bool
    /// Copies the port's value, or clears the key if there is no port.
    let take: (inout WorkloadSettings, Port?) -> Void
    /// Copies the value to the port, if the key is set.
    let give: (WorkloadSettings, inout Port) -> Void

    init<T: Equatable>(
        _ name: String, _ own: WritableKeyPath<WorkloadSettings, T?>, _ ofPort: WritableKeyPath<Port, T>,
        _ form: Form<T>, _ help: String, naming kind: String? = nil, changedBy access: Key.Access = .tenants
    ) {
        field = WorkloadSettings.Field(name, own, .optional(form), help).usually("unchanged")
            .mentioning(kind.map { .name(kinds: [$0]) }).changed(by: access)
        differs = { $0[keyPath: ofPort] != $1[keyPath: ofPort] }
        take = { settings, port in settings[keyPath: own] = port.map { $0[keyPath: ofPort] } }
        give = { settings, port in if let value = settings[keyPath: own] { port[keyPath: ofPort] = value } }
    }

    /// All keys but `address`, which a port keeps when its declaration goes.
    static let all = [
        WorkloadSetting(
            "security", \.security, \.security, Form.set(.name).protecting(unless: "security: []"),
            "Security groups; 8 at most", naming: "security-group"),
        WorkloadSetting(
            "allowed", \.allowed, \.allowed, .set(AllowedAddress.form),
            "Additional source addresses that port security allows; 64 at most"),
        WorkloadSetting("groups", \.groups, \.groups, .set(.name), "Port groups", naming: "port-group"),
        WorkloadSetting(
            "inbound", \.inbound, \.filters.inbound, chain, "Rule chain for packets from the workload",
            naming: "chain"),
        WorkloadSetting(
            "outbound", \.outbound, \.filters.outbound, chain, "Rule chain for packets to the workload",
            naming: "chain"),
        WorkloadSetting(
            "egress", \.egress, \.filters.egress, chain,
            "Rule chain for connections from the workload, applied after all NAT", naming: "chain"),
        WorkloadSetting("aliases", \.aliases, \.aliases, .aliases, "DNS names, in addition to those from the runtime"),
        WorkloadSetting(
            "qos", \.quality, \.quality, .record(), "Rate limits, bandwidth guarantee and DSCP marking",
            changedBy: .operators),
        WorkloadSetting("labels", \.labels, \.userLabels, Port.labelMap, "Key-value labels; 16 at most"),
        WorkloadSetting("enabled", \.isEnabled, \.isEnabled, .flag, "A disabled port drops everything"),
    ]

    /// An empty text overrides the chain of a pattern.
    private static let chain = Form<String?>.text(
        "a name, or \"\" for none", parse: { $0.isEmpty ? .some(nil) : isValidName($0) ? .some($0) : nil },
        write: { $0 ?? "" })
}

extension WorkloadSettings: Record {
    package static let blank = WorkloadSettings()
    package static let spelling = Spelling("WorkloadDeclaration")
    package static let fields: [Field] =
        [
            Field("name", \.name, nameForm, "The workload's name, or a pattern with `*`").required().only(in: .api)
                .identifyingItem(),
            Field("address", \.addresses, .optional(.list(address)), "Fixed IP addresses. Not for patterns")
                .usually("assigned automatically"),
        ] + WorkloadSetting.all.map(\.field)

    package var caption: String? { name }

    private static let nameForm = Form<String>.described("up to 256 letters, digits and - _ . * / @ :") { text in
        let isValid = text.utf8.allSatisfy { byte in
            let character = Character(Unicode.Scalar(byte))
            return byte < 128 && (character.isLetter || character.isNumber || "-_.*/@:".contains(character))
        }
        return isValid && (1...256).contains(text.utf8.count) ? text.lowercased() : nil
    }

    /// An address without a prefix length gets that of its subnet.
    private static let address = {
        var form = Form<InterfaceAddress>.interfaceAddress
        form.read = { [read = form.read] value, scope in
            guard let address = value.text.flatMap({ IPAddress($0) }), let bridge = scope.parent as? Bridge else {
                return read(value, scope)
            }
            if let network = bridge.networks.prefix(1024).first(where: { $0.contains(address) }) {
                return InterfaceAddress(address, length: network.length)
            }
            scope.mistake(value, "address \(address) is in no subnet of the bridge", "correct it, or add the subnet")
            return nil
        }
        return form
    }()

    private static let one = Form<Self>.record()
    private static let list = Form<[Self]>.records()

    /// The values that declarations have replaced on a port.
    static let replaced = Form<Self>.record(Spelling("WorkloadSettings"), fields: WorkloadSetting.all.map(\.field))

    /// A bridge's declarations, sorted by name: a list in the API, and a map in manifests.
    static let declarations = Form<[Self]>("map", list.schema, keys: list.keys) { value, scope in
        func read(_ member: Value.Member) -> Self? {
            var inner = scope
            inner.object += " \(member.key)"
            guard let name = nameForm.read(member.name, scope), var settings = one.read(member.value, inner) else {
                return nil
            }
            settings.name = name
            return settings
        }
        if max(value.members.count, value.items.count) > maxPerBridge {
            scope.mistake(value, "has more than \(maxPerBridge) entries", "use patterns such as web-*")
            return nil
        }
        let found =
            scope.reading.dialect == .api
            ? list.read(value, scope) : scope.reading.members(value, scope.object).compactMap(read)
        return found?.sorted { $0.name < $1.name }
    } write: { all, style in
        style.dialect == .api ? list.write(all, style) : Value(.object(all.map { .init($0.name, $0.value(style)) }))
    }
}
