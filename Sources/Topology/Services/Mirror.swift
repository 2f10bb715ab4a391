// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Copies of what passes ports and devices of a tenant, for somebody who looks at it: an analyzer at a port, or one outside of
/// the cluster.
package struct Mirror: Sendable, Equatable {
    /// Which way what passes a port goes, as the device sees it.
    package enum Direction: String, Sendable, CaseIterable {
        /// What comes into the device by the port, before anything filters it.
        case `in`
        /// What leaves the device by the port, behind all filters.
        case out
        case both
    }

    /// Where copies go.
    package enum Target: Sendable, Hashable {
        /// A port of a bridge, whatever filters it.
        case port(PortPath)
        /// A host outside, by GRE with a key (RFC 2784, 2890).
        case gre(IPv4Address, key: UInt32)
        /// A host outside, by ERSPAN type II with a session of 10 bits.
        case erspan(IPv4Address, session: UInt16)
        /// A host outside that is told of flows, not sent frames: by IPFIX (RFC 7011) over UDP.
        case ipfix(IPAddress, port: UInt16)

        /// Whether flows are told of, not frames sent.
        package var isRecord: Bool { if case .ipfix = self { true } else { false } }
        /// The port; `nil` of a host outside.
        package var port: PortPath? { if case .port(let path) = self { path } else { nil } }
    }

    /// Its name; mirrors have a set of names of their own in a tenant.
    package var path: DevicePath
    package var isEnabled = true
    /// Ports as `device/port`, and devices, of which all that comes into them is meant. One that is gone is nothing.
    package var sources: Set<String> = []
    /// Which way, of ports.
    package var direction = Direction.both
    /// Which packets: those that one of these holds for; of none, all.
    package var conditions: [Condition] = []
    package var target: Target
    /// Bytes of each frame that are copied; `nil`: all.
    package var length: UInt16?
    /// What all copies of one host are together, at most; `nil`: as much as there is.
    package var limit: RateLimit?
    /// Of so many packets one is copied, by chance; `nil`: ``usualSample`` where flows are told of, else all.
    package var sample: UInt32?
    /// Seconds without a packet after which a flow is told of, and seconds after which one is that goes on.
    package var times = RecordTimes()

    /// When flows are told of, seconds.
    package struct RecordTimes: Sendable, Hashable {
        /// After the last packet.
        package var idle: UInt16 = 15
        /// After the first that was not told yet.
        package var active: UInt16 = 60

        package init() {}

        package static let range: ClosedRange<UInt16> = 1...3600
    }

    /// Of so many packets one is looked at, unless said, where flows are told of.
    package static let usualSample: UInt32 = 100
    /// Bounds of ``sample``.
    package static let samples: ClosedRange<UInt32> = 1...1_000_000
    /// ``sample``, or what it is unless said.
    package var effectiveSample: UInt32 { sample ?? (target.isRecord ? Mirror.usualSample : 1) }

    /// ``sources``, at most.
    package static let mostSources = 256
    /// ``conditions``, at most.
    package static let mostConditions = 64
    /// Bounds of ``length``: headers of any packet, and the largest frame there is.
    package static let lengths: ClosedRange<UInt16> = 64...9216
    /// Mirrors of one tenant, at most.
    package static let perTenant = 64

    /// A mirror that copies nothing yet.
    package init(path: DevicePath, target: Target) {
        self.path = path
        self.target = target
    }

    /// The port that a source names; `nil` of a device.
    package func port(of source: String) -> PortPath? {
        source.contains("/") ? PortPath("\(path.tenant)/\(source)") : nil
    }
    /// The device that a source names, or whose port it does.
    package func device(of source: String) -> DevicePath {
        DevicePath(tenant: path.tenant, name: String(source.prefix { $0 != "/" }))
    }
}

extension Mirror: TenantObject {
    package static let kind = ObjectKind(Self.self, code: 12, "mirror", table: .init(\.mirrors))
    package static let spelling = Spelling(manifest: .lists)
    package static let columns = [
        Column("from", most: 4), Column("direction"), Column("to"),
        Column(title: "STATE") { $0["enabled"] == false ? "off" : "on" },
    ]
    package static let fields: [Field] = [
        Field("enabled", \.isEnabled, .flag, "A disabled mirror copies nothing").always(in: .api),
        Field("from", \.sources, .set(source), "Ports and devices to copy from; 256 at most").required(),
        Field("direction", \.direction, .choice, "Of ports: into the device, out of it, or both").always(),
        Field("to", \.target, targets, "The receiver of the copies").required(),
        Field("length", \.length, .optional(.number(lengths)), "Bytes of each frame; userspace engine, not `ipfix`")
            .usually("all"),
        Field("limit", \.limit, .optional(.limit).or("0", nil), "Limit for all copies of one host; 0: none")
            .planned { [("limit", $0.limit?.text ?? "")] },
        Field("sample", \.sample, .optional(.number(samples)), "One of so many packets").usually("1; 100 with `ipfix`"),
        Field("idle", \.times.idle, .number(RecordTimes.range), "`ipfix`: seconds until a silent flow is reported")
            .written { $1 == .api ? $0.target.isRecord : $0.times.idle != RecordTimes().idle },
        Field("active", \.times.active, .number(RecordTimes.range), "`ipfix`: seconds until a busy flow is reported")
            .written { $1 == .api ? $0.target.isRecord : $0.times.active != RecordTimes().active },
        Field("match", \.conditions, .records(), "One has to hold; 64 at most, without `state` and `direction`")
            .usually("all packets").planned {
                zip(1..., $0.conditions).map { ("match \($0)", $1.value(.manifest).words()) }
            },
    ]

    private static let source = Form<String>.checked("a device, or device/port") { isValidName($0) || isLocalPort($0) }
    private static let targets = Form<Target>.scalar(
        Target.forms, parse: { Target($0, tenant: $1.tenant) }, write: { target, _ in .string("\(target)") })

    package init(path: DevicePath) { self.init(path: path, target: .ipfix(.blank, port: 0)) }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }

    package func reservedChange(from old: Mirror?) -> String? {
        if let port = target.port {
            return port.device.tenant == path.tenant ? nil : "copies to a port of another tenant"
        }
        guard var old, old.target == target else { return "copies to \(target)" }
        // Sampling more packets costs all tenants of the hosts, so a tenant may only switch it on and off.
        old.isEnabled = isEnabled
        return target.isRecord && old != self ? "flow records (except enabled)" : nil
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
        case .ipfix(let address, let port): "ipfix \(address) port \(port)"
        }
    }

    /// Reads what ``description`` writes; a port without its tenant is one of `tenant`.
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

/// What can be wrong with it.
extension Topology {
    func check(_ mirror: Mirror, _ found: inout [Problem]) {
        let name = "mirror \(mirror.path)"
        func problem(_ reason: String, _ remedy: String) { found.append(Problem(name, reason, remedy: remedy)) }
        if mirror.sources.isEmpty { problem("copies nothing", "say from: [bridge/port]") }
        if mirror.sources.count > Mirror.mostSources {
            problem(
                "has \(mirror.sources.count) sources, \(Mirror.mostSources) at most", "name devices, or make several")
        }
        if mirrors.values(of: mirror.path.tenant).count(where: { _ in true }) > Mirror.perTenant {
            problem("is one of more than \(Mirror.perTenant)", "take away those that nobody looks at")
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
            problem("sample is \(sample)", "use 1 to \(Mirror.samples.upperBound): of so many packets one")
        }
        for (name, seconds) in [("idle", mirror.times.idle), ("active", mirror.times.active)]
        where !Mirror.RecordTimes.range.contains(seconds) {
            problem("\(name) is \(seconds)", "use 1 to \(Mirror.RecordTimes.range.upperBound) seconds")
        }
        if mirror.target.isRecord {
            if mirror.length != nil { problem("has a length, but sends no frames", "leave out length") }
        } else if mirror.times != Mirror.RecordTimes() {
            problem("has idle or active, but tells of no flows", "leave them out, or say to: ipfix ADDRESS port NUMBER")
        }
        switch mirror.target {
        case .ipfix(let address, let port):
            let isAll = address == IPAddress(IPv4Address(bits: .max)) || address.high | address.low == 0
            let isHost = !address.isMulticast && !isAll
            if !isHost || port == 0 {
                problem(
                    "tells \(address) port \(port), which is nobody", "name the collector and its port, such as 4739")
            }
        case .port(let path):
            guard let port = ports[path] else {
                problem("goes to port \(path), which does not exist", "draw it, or name another")
                break
            }
            if port.kind == .router || port.isMonitor {
                problem("goes to port \(path) of a router", "name a port of a bridge")
            } else if case .peer = port.attachment {
                problem("goes to port \(path), which is a link", "name a port that a machine is at")
            } else if port.segment != nil {
                problem(
                    "goes to port \(path), which leads to a network outside by one port of several",
                    "name the port of a machine")
            } else if ports.served.isService(path) {
                problem(
                    "goes to port \(path), which traffic goes through as a service",
                    "name another: copies would come back as somebody's traffic")
            }
        case .gre(let address, _), .erspan(let address, _):
            if address.isMulticast || address.bits >> 24 == 127 || address.bits >> 24 == 0 || address.bits == .max {
                problem("goes to \(address), which is no host", "name the host that looks at it")
            }
            // Its kernel could not tell what comes back from a tunnel of ours.
            let near = hosts.values.filter { host in
                host.tunnelAddresses.contains { zones[$0.key]?.encapsulation == .gre && $0.value == IPAddress(address) }
            }.map(\.name).sorted().first
            if case .gre = mirror.target, let near {
                problem("goes by gre to \(address), host \(near), which has tunnels by GRE", "use erspan")
            }
        }
    }

    /// Conditions of something that looks at packets one by one.
    func checkMatch(
        _ conditions: [Condition], of name: String, _ tenant: String, most: Int, _ found: inout [Problem]
    ) {
        if conditions.count > most {
            found.append(
                Problem(
                    name, "has \(conditions.count) conditions, \(most) at most",
                    remedy: "use networks and ranges, or make several"))
        }
        for (place, condition) in conditions.enumerated() {
            check(condition, "\(name) match \(place + 1)", tenant, &found)
            if condition.readsState {
                found.append(
                    Problem(
                        "\(name) match \(place + 1)", "asks for connections, which filters know",
                        remedy: "leave out state and direction"))
            }
        }
    }

    /// Sources of a mirror that are not there.
    package func missingSources(of mirror: Mirror) -> [String] {
        mirror.sources.sorted().filter { source in
            if let port = mirror.port(of: source) { return ports[port] == nil }
            let device = mirror.device(of: source)
            return bridges[device] == nil && routers[device] == nil
        }
    }

    /// Of a mirror that is new or changed, names that stand for nothing are mistakes.
    func checkSources(of mirror: Mirror, _ found: inout [Problem]) {
        for source in missingSources(of: mirror) {
            found.append(
                Problem(
                    "mirror \(mirror.path)", "copies from \(source), which does not exist",
                    remedy: "name a device or device/port of tenant \(mirror.path.tenant)"))
        }
    }
}
