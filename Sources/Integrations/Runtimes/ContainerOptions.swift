// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// The settings of a container's port, gathered from its network's options, its labels and the runtime's own flags. Later ones win.
package struct ContainerOptions {
    /// The fields of an ``InterfaceRequest``.
    private var fields: Value = ["keep": "60"]
    private var port: String?
    private var hasOwnGroups = false
    private var published: [PublishedPort] = []
    private var publishes: Value = true
    private(set) var socket: String?
    var bridge: String { fields["bridge"]?.text ?? "" }

    package static let networkKeys = ["bridge", "security", "keep", "socket", "publish"]
    private static let containerKeys = ["name", "port", "address", "mac", "security"]

    package init(network: Value, owner: String) throws {
        for member in network.members {
            guard Self.networkKeys.contains(member.key) else { throw Self.unknown(member.key, Self.networkKeys) }
            set(member.key, member.value)
        }
        fields["owner"] = .string(isValidName(owner) ? owner : owner.prefix { $0 != "." } + "." + shortHash(owner, 12))
    }

    /// A misspelled `security` would leave a container open.
    private static func unknown(_ key: String, _ known: [String]) -> MachineError {
        MachineError(.invalid, key, "isn't an option", suggestion(key, known))
    }

    /// Takes the labels, annotations or arguments such as `selvage.security` and `SELVAGE_SECURITY`.
    package mutating func add(labels: Value) throws {
        for member in labels.members where ["selvage.", "selvage_"].contains(member.key.prefix(8).lowercased()) {
            let key = member.key.dropFirst(8).lowercased()
            guard Self.containerKeys.contains(key) else {
                throw Self.unknown(member.key, Self.containerKeys.map { "selvage.\($0)" })
            }
            set(key, member.value)
            if key == "security" { hasOwnGroups = true }
        }
    }

    /// Ignores an empty value. Lists may be texts with commas; or with `+`, where a command line has another use for commas.
    package mutating func set(_ key: String, _ value: Value) {
        let words = value.items.compactMap(\.text).flatMap { $0.split { ", +".contains($0) } }
        if words.isEmpty { return }
        switch key {
        case "socket": socket = value.text
        case "publish": publishes = value
        case "port": port = value.text
        case "address": fields["addresses"] = .array(words.map { .text($0.prefix { $0 != "/" }) })
        case "security": fields[key] = .array(words.map { .text($0) })
        default: fields[key] = value
        }
    }

    mutating func identify(container: String, aliases: Value) {
        fields["container"] = .string(shortHash(container, 15))
        fields["aliases"] = .array(Self.aliases(in: aliases).map(Value.string))
    }

    /// Runtimes add aliases by themselves, so one that no port can have must not fail a start.
    package static func aliases(in list: Value) -> Set<String> {
        Set(list.items.compactMap(\.text).filter { isValidName($0) }.prefix(16))
    }

    mutating func publish(_ transport: String, address: Value, port: Int?, target: Int?, count: Int = 1) throws {
        published.append(try PublishedPort(transport, address: address, port: port, target: target, count: count))
    }

    /// - Parameters:
    ///   - rate: bits per second; 0: no limit.
    ///   - burst: bits. Kubernetes means none by 2³¹ - 1 and more.
    mutating func limit(_ direction: String, rate: Value, burst: Value) {
        guard let rate = rate.number, rate > 0 else { return }
        func clamp(_ number: Int, _ range: ClosedRange<UInt32>) -> UInt32 {
            min(max(UInt32(clamping: number), range.lowerBound), range.upperBound)
        }
        var quality = fields["qos"] ?? [:]
        quality[direction] = .string("\(clamp(rate / 1000, RateLimit.rates))k")
        if let burst = burst.number, (1..<Int(Int32.max)).contains(burst) {
            quality[direction + "Burst"] = .text(clamp(burst / 8, RateLimit.bursts))
        }
        fields["qos"] = quality
    }

    package func request() throws -> InterfaceRequest {
        var request = try InterfaceRequest(checking: fields, as: "the network")
        guard ["true", "false"].contains(publishes.words()) else {
            throw MachineError(.invalid, "publish", "is \(publishes.words())", "use true or false")
        }
        if publishes.words() == "true" { request.published = published.joinedToRanges }
        guard let port else { return request }
        // Whoever may label a container must not reach other bridges by that.
        let name = port.hasPrefix(bridge + "/") ? String(port.dropFirst(bridge.count + 1)) : port
        guard isValidName(name) else {
            throw MachineError(.invalid, port, "is not a port of \(bridge)", "name a port of the network's bridge")
        }
        if hasOwnGroups {
            throw MachineError(.invalid, port, "has security groups of its own", "leave out selvage.security")
        }
        (request.port, request.bridge, request.security) = ("\(bridge)/\(name)", nil, [])
        return request
    }
}

extension Value {
    package var number: Int? { text.flatMap { Int($0) } }
}

extension PublishedPort {
    /// Checks a runtime's mapping. There may be one for each of 65,535 ports.
    package init(_ transport: String, address: Value, port: Int?, target: Int?, count: Int = 1) throws {
        guard let port, port != 0 else {
            throw MachineError(.invalid, "a published port", "has no host port", "specify both ports, as in -p 8080:80")
        }
        let own = address.word.flatMap { IPAddress($0) }
        guard let known = Transport(rawValue: transport.lowercased()), let target, own != nil || address.word == nil,
            min(port, target, count) > 0, max(port, target) <= 65_536 - count
        else {
            throw MachineError(
                .invalid, "published \(transport) port \(port)", "isn't valid",
                "use tcp, udp or sctp, an address of the host, and ports from 1 to 65535")
        }
        self.init(known, address: own, ports: PortRange(UInt16(port), UInt16(port + count - 1)), target: UInt16(target))
    }
}
