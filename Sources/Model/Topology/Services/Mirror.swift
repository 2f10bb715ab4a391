// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Copies the traffic of a tenant's ports and devices to an analyzer, at a port or outside the cluster.
package struct Mirror: Sendable, Equatable {
    /// The direction of traffic, as seen from the device.
    package enum Direction: String, Sendable, CaseIterable {
        /// Entering the device, before all filters.
        case `in`
        /// Leaving the device, after all filters.
        case out
        case both
    }

    /// The destination of the copies.
    package enum Target: Sendable, Hashable {
        /// A bridge port. Copies bypass its filters.
        case port(PortPath)
        /// A host outside, by GRE with a key (RFC 2784, 2890).
        case gre(IPv4Address, key: UInt32)
        /// A host outside, by ERSPAN type II with a session of 10 bits.
        case erspan(IPv4Address, session: UInt16)
        /// An external collector of flow records: IPFIX (RFC 7011) over UDP.
        case ipfix(IPAddress, port: UInt16)
        /// The node itself, for `selvage capture`. Such a mirror is never stored.
        case capture(UInt32, isInward: Bool)

        /// Whether the target receives flow records instead of frames.
        package var isRecord: Bool { if case .ipfix = self { true } else { false } }
        /// `nil` for an external target.
        package var port: PortPath? { if case .port(let path) = self { path } else { nil } }
    }

    /// Unique among the tenant's mirrors.
    package var path: DevicePath
    package var ownership = Ownership()
    package var isEnabled = true
    /// Ports as `device/port`, and devices, which stand for all their inbound traffic. Deleted sources are ignored.
    package var sources: Set<String> = []
    /// Applies to port sources.
    package var direction = Direction.both
    /// A packet must match one condition; empty matches all.
    package var conditions: [Condition] = []
    package var target: Target
    /// Bytes of each frame that are copied; `nil`: all.
    package var length: UInt16?
    /// Limit for all copies from one host; `nil`: unlimited.
    package var limit: RateLimit?
    /// Copies one random packet in this many. Default: ``usualSample`` for IPFIX, otherwise every packet.
    package var sample: UInt32?
    package var times = RecordTimes()

    /// Export timeouts of flow records, in seconds.
    package struct RecordTimes: Sendable, Hashable {
        /// After the last packet.
        package var idle: UInt16 = 15
        /// After the first unreported packet.
        package var active: UInt16 = 60

        package init() {}

        package static let range: ClosedRange<UInt16> = 1...3600
    }

    /// Default IPFIX sampling: one packet in this many.
    package static let usualSample: UInt32 = 100
    /// Bounds of ``sample``.
    package static let samples: ClosedRange<UInt32> = 1...1_000_000
    /// ``sample`` or its default.
    package var effectiveSample: UInt32 { sample ?? (target.isRecord ? Mirror.usualSample : 1) }

    package static let mostSources = 256
    package static let mostConditions = 64
    /// Bounds of ``length``: headers of any packet, and the largest frame there is.
    package static let lengths: ClosedRange<UInt16> = 64...9216
    package static let perTenant = 64

    package init(path: DevicePath, target: Target) {
        self.path = path
        self.target = target
    }

    /// The port that a source names; `nil` of a device.
    package func port(of source: String) -> PortPath? {
        source.firstIndex(of: "/").map { PortPath(device: device(of: source), name: String(source[$0...].dropFirst())) }
    }
    /// The device that a source names, or whose port it does.
    package func device(of source: String) -> DevicePath {
        DevicePath(tenant: path.tenant, name: String(source.prefix { $0 != "/" }))
    }
}

extension Mirror: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 12, "mirror", table: .init(\.mirrors))
    package static let spelling = Spelling(manifest: .lists)
    package static let columns = [
        Column("from", most: 4), Column("direction"), Column("to"),
        Column(title: "STATE") { $0["enabled"] == false ? "off" : "on" },
    ]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("enabled", \.isEnabled, .flag, "A disabled mirror copies nothing").always(in: .api),
        Field("from", \.sources, .set(source), "Ports and devices to copy from; 256 at most").required().mentioning(
            .path),
        Field(
            "direction", \.direction, .choice,
            "For source ports: mirror packets that enter the device, leave it, or both"
        ).always(),
        Field("to", \.target, targets, "Destination of the mirrored packets").required().mentioning(.path),
        Field(
            "length", \.length, .optional(.number(lengths)),
            "Truncates each frame to this many bytes. Userspace datapath only; not for `ipfix`"
        )
        .usually("all"),
        Field(
            "limit", \.limit, .optional(.limit).or("0", nil),
            "Rate limit for mirrored traffic per host; 0 means unlimited"
        )
        .planned { [("limit", $0.limit?.text ?? "")] },
        Field("sample", \.sample, .optional(.number(samples)), "Sampling rate: mirrors one in this many packets")
            .usually("1; 100 with `ipfix`"),
        Field("idle", \.times.idle, .seconds(RecordTimes.range), "`ipfix`: seconds until an idle flow is exported")
            .written { $1 == .api ? $0.target.isRecord : $0.times.idle != RecordTimes().idle },
        Field(
            "active", \.times.active, .seconds(RecordTimes.range), "`ipfix`: seconds until an active flow is exported"
        )
        .written { $1 == .api ? $0.target.isRecord : $0.times.active != RecordTimes().active },
        Field(
            "match", \.conditions, .records(),
            "Conditions, of which a packet must match one; 64 at most. `state` and `direction` are not allowed"
        )
        .usually("all packets").planned {
            zip(1..., $0.conditions).map { ("match \($0)", $1.value(.manifest).words()) }
        },
    ]

    private static let source = Form<String>.checked("a device, or device/port") { isValidName($0) || isLocalPort($0) }
    private static let targets = Form<Target>.scalar(
        Target.forms, parse: { Target($0, tenant: $1.tenant) }, write: { target, _ in .string("\(target)") })

    package init(path: DevicePath) { self.init(path: path, target: .ipfix(.blank, port: 0)) }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }

    /// Mirrors of one share can't crowd out those of another.
    package enum Share: Sendable { case tenant, operators, tenantCapture, operatorCapture }

    /// Set in the IDs of captures that operators run.
    package static let operatorCaptureBit: UInt32 = 1 << 31

    package var share: Share {
        if case .capture(let id, _) = target {
            return id & Self.operatorCaptureBit == 0 ? .tenantCapture : .operatorCapture
        }
        return target.port?.device.tenant == path.tenant ? .tenant : .operators
    }

    /// Only operators send copies out of the tenant, so such a mirror is theirs.
    package var reservedDeletion: String? {
        guard let port = target.port else { return "copies to \(target)" }
        return port.device.tenant == path.tenant ? nil : "copies to a port of another tenant"
    }

    package func reservedChange(from old: Mirror?) -> String? {
        guard var old, old.target == target else { return reservedDeletion ?? old?.reservedDeletion }
        if !target.isRecord { return old == self && target.port == nil ? nil : reservedDeletion }
        // Sampling more packets costs all tenants of the hosts, so a tenant may only switch it on and off.
        old.isEnabled = isEnabled
        return old != self ? "flow records (except enabled)" : nil
    }

    /// Sources that were deleted would be mistakes in a manifest.
    package func exported(from topology: Topology) -> Mirror {
        var mirror = self
        mirror.sources.subtract(topology.missingSources(of: self))
        return mirror
    }
}

extension Mirror.Target: CustomStringConvertible {
    static let forms =
        "bridge/port, gre ADDRESS key NUMBER, erspan ADDRESS session NUMBER, or ipfix ADDRESS port NUMBER"

    /// `acme/sec/ids`, `gre 203.0.113.9 key 7`, `erspan 203.0.113.9 session 7`.
    package var description: String {
        switch self {
        case .port(let path): path.description
        case .gre(let address, let key): "gre \(address) key \(key)"
        case .erspan(let address, let session): "erspan \(address) session \(session)"
        case .capture: "a capture"
        case .ipfix(let address, let port): "ipfix \(address) port \(port)"
        }
    }

    /// Parses ``description``; a port without its tenant is one of `tenant`.
    init?(_ text: String, tenant: String) {
        let words = text.split(separator: " ")
        if words.count == 1 {
            guard let path = PortPath(text) ?? PortPath("\(tenant)/\(text)") else { return nil }
            self = .port(path)
            return
        }
        if words.count == 4, words[0] == "ipfix", words[2] == "port" {
            guard let address = IPAddress(String(words[1])), let port = UInt16(words[3]) else { return nil }
            self = .ipfix(address, port: port)
            return
        }
        guard words.count == 4, let address = IPv4Address(String(words[1])) else { return nil }
        switch (words[0], words[2]) {
        case ("gre", "key"):
            guard let key = UInt32(words[3]) else { return nil }
            self = .gre(address, key: key)
        case ("erspan", "session"):
            guard let session = UInt16(words[3]), session < 1024 else { return nil }
            self = .erspan(address, session: session)
        default: return nil
        }
    }
}

extension Topology {
    func check(_ mirror: Mirror, _ found: inout [Problem]) {
        let name = "mirror \(mirror.path)"
        func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
        if mirror.sources.isEmpty { problem("copies nothing", "set from: [bridge/port]") }
        if mirror.sources.count > Mirror.mostSources {
            problem(
                "has \(mirror.sources.count) sources, but the limit is \(Mirror.mostSources)",
                "mirror whole devices, or create several mirrors")
        }
        if mirrors.count(of: mirror.path.tenant) > Mirror.perTenant {
            problem("exceeds the limit of \(Mirror.perTenant) mirrors per tenant", "delete unused mirrors")
        }
        checkMatch(mirror.conditions, of: name, mirror.path.tenant, most: Mirror.mostConditions, &found)
        if let length = mirror.length, !Mirror.lengths.contains(length) {
            problem(
                "length is \(length)", "use \(Mirror.lengths.lowerBound) to \(Mirror.lengths.upperBound) bytes")
        }
        if let limit = mirror.limit, !RateLimit.rates.contains(limit.kilobits) {
            problem("limit is \(limit.text)", "use 64k to 400G")
        }
        if let sample = mirror.sample, !Mirror.samples.contains(sample) {
            problem("sample is \(sample)", "use 1 to \(Mirror.samples.upperBound), to mirror one in that many packets")
        }
        for (name, seconds) in [("idle", mirror.times.idle), ("active", mirror.times.active)]
        where !Mirror.RecordTimes.range.contains(seconds) {
            problem("\(name) is \(seconds)", "use 1 to \(Mirror.RecordTimes.range.upperBound) seconds")
        }
        if mirror.target.isRecord {
            if mirror.length != nil { problem("has a length, but sends no frames", "leave out length") }
        } else if mirror.times != Mirror.RecordTimes() {
            problem(
                "has idle or active, but exports no flow records",
                "leave them out, or set to: ipfix ADDRESS port NUMBER")
        }
        switch mirror.target {
        case .capture: break
        case .ipfix(let address, let port):
            let isAll = address == IPAddress(IPv4Address(bits: .max)) || address.high | address.low == 0
            let isHost = !address.isMulticast && !isAll
            if !isHost || port == 0 {
                problem(
                    "\(address) port \(port) isn't a valid collector address",
                    "specify the collector's address and port, such as 4739")
            }
        case .port(let path):
            guard let port = ports[path] else {
                found.add(
                    name, "goes to port \(path), which does not exist",
                    remedy: "create it, or specify another", missingPort: path)
                break
            }
            if port.kind == .router || port.isMonitor {
                problem("goes to port \(path) of a router", "use a bridge port")
            } else if case .peer = port.attachment {
                problem("goes to port \(path), which is a link", "use a workload port")
            } else if port.segment != nil {
                problem(
                    "goes to port \(path), which is in an Ethernet segment",
                    "use a workload port")
            } else if ports.served.isService(path) {
                problem(
                    "goes to port \(path), which is a service function in a service chain",
                    "use another port: mirrored packets would return as workload traffic")
            }
        case .gre(let address, _), .erspan(let address, _):
            if address.isMulticast || address.bits >> 24 == 127 || address.bits >> 24 == 0 || address.bits == .max {
                problem("goes to \(address), which isn't a host address", "use the analyzer's address")
            }
            // The host's kernel couldn't distinguish the copies from the cluster's tunnel traffic.
            let near = hosts.values.filter { host in
                host.tunnelAddresses.contains { zones[$0.key]?.encapsulation == .gre && $0.value == IPAddress(address) }
            }.map(\.name).sorted().first
            if case .gre = mirror.target, let near {
                problem("sends GRE to \(address), but host \(near) uses that address for GRE tunnels", "use erspan")
            }
        }
    }

    /// Validates conditions that are evaluated per packet.
    func checkMatch(
        _ conditions: [Condition], of name: String, _ tenant: String, most: Int, _ found: inout [Problem]
    ) {
        if conditions.count > most {
            found.add(
                name, "has \(conditions.count) conditions, but the limit is \(most)",
                remedy: "combine conditions by using networks and ranges")
        }
        for (place, condition) in conditions.enumerated() {
            check(condition, "\(name) match \(place + 1)", tenant, &found)
            if condition.readsState {
                found.add(
                    "\(name) match \(place + 1)", "matches on connection state, which only rule chains track",
                    remedy: "leave out state and direction")
            }
        }
    }

    /// Sources of a mirror that are not there.
    package func missingSources(of mirror: Mirror) -> [String] {
        mirror.sources.sorted().filter { source in
            if let port = mirror.port(of: source) { return ports[port] == nil && !isDeclared(port) }
            let device = mirror.device(of: source)
            return bridges[device] == nil && routers[device] == nil
        }
    }

    /// Reports missing sources. Applies only to new or changed mirrors.
    func checkSources(of mirror: Mirror, _ found: inout [Problem]) {
        for source in missingSources(of: mirror) {
            found.add(
                "mirror \(mirror.path)", "copies from \(source), which does not exist",
                remedy: "name a device or device/port of tenant \(mirror.path.tenant)")
        }
    }
}
