// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Declarations are copied to the ports that they match, so forwarding needn't know of them. A port remembers the values that
/// they replaced. Its settings therefore depend only on its runtime and on today's declarations, not on their history.
extension Port {
    /// The ``workloadName`` of a container whose runtime hasn't named it yet. Its port is disabled until then.
    package static let unnamedWorkload = "?"

    /// Whether the port belongs to a container or to a guest on a host bridge. Kubernetes and Neutron keep their own ports.
    package var takesDeclarations: Bool {
        guard let owner, isOfWorkload, uuid == nil, ownership.origin == nil else { return false }
        return (guest != nil || keep != nil) && owner != KubernetesCluster.owner && manager == owner
    }

    /// The name from the runtime or hypervisor, in lower case. Nothing that the workload sends affects it, nor do aliases.
    package var declaredName: String {
        let portName = originalName?.split(separator: "/").last.map(String.init) ?? path.name
        let name = Self.plain(workloadName ?? guest?.name ?? guest?.interface ?? portName)
        return guest?.project.map { "\(Self.plain($0))/\(name)" } ?? name
    }

    /// Replaces what would make the name a pattern, or invalid.
    private static func plain(_ name: String) -> String {
        if isValidName(name) { return name.lowercased() }
        return name.isEmpty ? "-" : String(name.prefix(90).map { isValidName("a\($0)") ? $0 : "-" }).lowercased()
    }

    /// Tells the workload from others of its name. A guest keeps its MAC when it migrates, and a container stays on its host.
    package var qualifiedName: String {
        "\(declaredName)@\(guest?.name == nil ? (host ?? "").lowercased() : mac.description)"
    }

    /// The port as its runtime asked for it.
    package var withoutDeclarations: Port {
        guard case let replaced = undeclared, !replaced.isEmpty else { return self }
        var port = self
        for setting in WorkloadSetting.all { setting.give(replaced, &port) }
        port.undeclared = WorkloadSettings()
        return port
    }

    /// The port with all declared settings except addresses.
    package func following(_ bridge: Bridge?) -> Port {
        guard takesDeclarations else { return self }
        let own = withoutDeclarations
        var port = own
        for declaration in bridge?.declarations(for: self) ?? [] {
            for setting in WorkloadSetting.all { setting.give(declaration, &port) }
        }
        let room = Port.maxAliases - port.aliases.count
        port.aliases.formUnion(own.aliases.subtracting(port.aliases).sorted().prefix(room))
        if workloadName == Self.unnamedWorkload { port.isEnabled = false }
        var replaced = WorkloadSettings()
        for setting in WorkloadSetting.all where setting.differs(own, port) { setting.take(&replaced, own) }
        port.undeclared = replaced
        return port
    }

    /// Replaces the addresses of the families that `fixed` has.
    package mutating func take(_ fixed: [InterfaceAddress]) {
        let others = addresses.filter { own in !fixed.contains { $0.address.family == own.address.family } }
        if Set(others + fixed) != Set(addresses) { addresses = (others + fixed).sorted { $0.address < $1.address } }
    }

    /// Copies all settings that a declaration can hold.
    package mutating func copyDeclarableSettings(from other: Port) {
        addresses = other.addresses
        var values = WorkloadSettings()
        for setting in WorkloadSetting.all {
            setting.take(&values, other)
            setting.give(values, &self)
        }
    }

    /// The keys that differ from another version of the port, but that no declaration can hold.
    package func undeclarableChanges(from old: Port) -> [String] {
        var rest = self
        rest.copyDeclarableSettings(from: old)
        let (before, after) = (old.value(.manifest), rest.value(.manifest))
        return Set((before.members + after.members).map(\.key)).subtracting(["host", "interface", "mac"])
            .filter { before[$0] != after[$0] }.sorted()
    }
}

extension Bridge {
    /// The declarations that match a port. Each overrides the keys of those before it: patterns from short to long, then the
    /// name, then the qualified name.
    package func declarations(for port: Port) -> [WorkloadSettings] {
        if workloads.isEmpty { return [] }
        let (name, qualified) = (port.declaredName, port.qualifiedName)
        let patterns = workloads.filter {
            $0.isPattern
                && (matches(name, pattern: $0.name) || $0.name.contains("@") && matches(qualified, pattern: $0.name))
        }
        // A guest's name is only the first label of the name that its hypervisor has.
        let domains =
            port.guest == nil ? [] : workloads.filter { !$0.isPattern && $0.name.hasPrefix(name + ".") }
        return patterns.sorted { ($0.name.utf8.count, $0.name) < ($1.name.utf8.count, $1.name) } + domains
            + [name, qualified].compactMap(declaration)
    }

    package func declaration(named name: String) -> WorkloadSettings? {
        let index = workloads.indices.partitionPoint { workloads[$0].name < name }
        return index < workloads.count && workloads[index].name == name ? workloads[index] : nil
    }

    /// Whether a workload of this name is expected, even if it has no port now.
    package func declares(_ name: String) -> Bool {
        let name = name.lowercased()
        return workloads.contains { $0.isPattern ? matches(name, pattern: $0.name) : $0.name == name }
    }

    package var declaredAddresses: [IPAddress] { workloads.flatMap { $0.addresses ?? [] }.map(\.address) }

    package mutating func setDeclaration(_ declaration: WorkloadSettings) {
        workloads.removeAll { $0.name == declaration.name }
        workloads.insert(declaration, at: workloads.indices.partitionPoint { workloads[$0].name < declaration.name })
    }

    /// Declares the settings that a user has changed on a port, and returns the port as its runtime should count as having it.
    ///
    /// - Parameter name: the declaration to write.
    package mutating func declare(changesFrom old: Port, to new: Port, as name: String) -> Port {
        let existing = declaration(named: name)
        var declaration = existing ?? WorkloadSettings(name: name)
        var port = new
        var own = WorkloadSettings()
        for setting in WorkloadSetting.all {
            setting.take(&own, old.withoutDeclarations)
            setting.give(own, &port)
        }
        port.undeclared = WorkloadSettings()
        port.aliases.formIntersection(new.aliases)
        if new.addresses != old.addresses { declaration.addresses = new.addresses.isEmpty ? nil : new.addresses }
        for setting in WorkloadSetting.all where setting.differs(old, new) {
            // A key that makes no difference is left out, so that resetting a port removes its declaration.
            setting.take(&declaration, nil)
            setDeclaration(declaration)
            if setting.differs(port.following(self), new) { setting.take(&declaration, new) }
        }
        if new.aliases != old.aliases { declaration.aliases?.subtract(port.aliases) }
        setDeclaration(declaration)
        if declaration.isEmpty, existing?.isEmpty != true { workloads.removeAll { $0.name == name } }
        return port
    }
}

/// Whether a text fits a pattern in which `*` stands for any characters.
private func matches(_ text: String, pattern: String) -> Bool {
    // Without allocations, because a bridge's thousand patterns may each meet thousands of names.
    let (name, glob) = (text.utf8.span, pattern.utf8.span)
    let star = UInt8(ascii: "*")
    var at = (name: 0, glob: 0)
    var afterStar: (name: Int, glob: Int)?
    while at.name < name.count {
        if at.glob < glob.count, glob[at.glob] == star {
            at.glob += 1
            afterStar = at
        } else if at.glob < glob.count, glob[at.glob] == name[at.name] {
            at = (at.name + 1, at.glob + 1)
        } else if let last = afterStar {
            at = (last.name + 1, last.glob)
            afterStar = at
        } else {
            return false
        }
    }
    while at.glob < glob.count, glob[at.glob] == star { at.glob += 1 }
    return at.glob == glob.count
}
