// SPDX-License-Identifier: Apache-2.0
import Wire

/// The health check of a pool, run from the network of each router that uses the pool. A failing member gets no new
/// connections until it recovers.
package struct HealthMonitor: Sendable, Hashable {
    /// The protocol of a check.
    package enum Kind: String, Sendable, CaseIterable {
        /// The member must accept a TCP connection.
        case tcp
        /// The member must answer an HTTP/1.1 request with one of ``HealthMonitor/statuses``.
        case http
        /// Like `http`, over TLS. The certificate isn't verified.
        case https
        /// The member must answer a datagram, or else send no error and answer an echo request.
        case udp
        /// The member must answer an echo request.
        case ping
    }

    package var kind: Kind
    /// Default: the member's port.
    package var port: UInt16?
    /// The path of a request.
    package var path = "/"
    /// The `Host` header. Default: the member's address.
    package var host: String?
    /// Statuses that are good.
    package var statuses: [ClosedRange<UInt16>] = [200...299]
    /// Milliseconds between checks, within ``times``.
    package var delay: UInt32 = 2000
    /// Milliseconds, within ``times`` and at most ``delay``.
    package var timeout: UInt32 = 1000
    /// Consecutive successes that mark a member healthy, within ``counts``.
    package var rise: UInt8 = 2
    /// Consecutive failures that mark a member unhealthy, within ``counts``.
    package var fall: UInt8 = 3

    /// Valid range of ``delay`` and ``timeout``, in milliseconds.
    package static let times: ClosedRange<UInt32> = 100...3_600_000
    /// Valid range of ``rise`` and ``fall``.
    package static let counts: ClosedRange<UInt8> = 1...50
    /// The longest ``path``, in bytes.
    package static let longestPath = 1024

    package init(_ kind: Kind) { self.kind = kind }

    package var hasPort: Bool { kind != .ping }
    package var isHTTP: Bool { kind == .http || kind == .https }
}

extension Port {
    /// The name of a router's health-check port. The cluster creates the port on a host, and recreates it elsewhere if
    /// that host fails.
    package static let monitorName = "selvage-monitor"

    package var isMonitor: Bool { kind == .router && path.isMonitor }

    /// Creates a router's health-check port on a host.
    package init(monitorOf router: DevicePath, on host: String) {
        self.init(path: PortPath(device: router, name: Port.monitorName), kind: .router)
        attachment = .exterior(host: host, interface: Port.monitorInterface(router))
        addresses = Port.monitorAddresses
    }

    /// The router's addresses on the health-check link (RFC 7335 for IPv4, unique local for IPv6). Members see probes
    /// come from the router's address in their own network.
    package static let monitorAddresses: [InterfaceAddress] = [
        InterfaceAddress(IPAddress(IPv4Address(bits: 0xc000_0001)), length: 30),
        InterfaceAddress(IPAddress(high: 0xfdc0_5e1f_a9e0_0000, low: 1, family: .ipv6), length: 64),
    ]
    /// The health checker's addresses.
    package static let monitorSources: [InterfaceAddress] = [
        InterfaceAddress(IPAddress(IPv4Address(bits: 0xc000_0002)), length: 30),
        InterfaceAddress(IPAddress(high: 0xfdc0_5e1f_a9e0_0000, low: 2, family: .ipv6), length: 64),
    ]

    /// The health checker's MAC. It is equal on all hosts, so learned entries survive a failover.
    package static func monitorMAC(_ router: DevicePath) -> MACAddress {
        derivedMAC(of: "those who check for \(router)")
    }

    /// The interface on the host.
    package static func monitorInterface(_ router: DevicePath) -> String {
        let digits = String(stableHash("monitor \(router)") & 0xff_ffff_ffff, radix: 16)
        return "selm" + String(repeating: "0", count: 10 - digits.count) + digits
    }
}

extension PortPath {
    /// Whether its name is that of a router's port for checks.
    package var isMonitor: Bool { name == Port.monitorName }
}

extension Topology {
    /// The router's pools that have health checks, sorted by name.
    package func monitored(by router: Router) -> [Pool] {
        let names = Set(router.poolNames)
        return pools.monitored.values(of: router.path.tenant).filter { pool in
            names.contains(pool.path.name) || vips.using(pool.path).contains { $0.routerPath == router.path }
        }.sorted { $0.path < $1.path }
    }

    /// The changes that give each router with health checks a port on a reachable host.
    ///
    /// - Parameter present: the reachable hosts.
    /// - Returns: the new value of each port; `nil` deletes it.
    package func monitorChanges(present: Set<String>) -> [PortPath: Port?] {
        var changes: [PortPath: Port?] = [:]
        for router in routers.values {
            let path = PortPath(device: router.path, name: Port.monitorName)
            let port = ports[path]
            guard !monitored(by: router).isEmpty else {
                if port != nil { changes[path] = .some(nil) }
                continue
            }
            if case .exterior(let host, _)? = port?.attachment, present.contains(host), hosts[host] != nil { continue }
            // Each router ranks hosts differently, which spreads the checks.
            let best = present.filter { hosts[$0] != nil }
                .max { stableHash("\(router.path) \($0)") < stableHash("\(router.path) \($1)") }
            guard let best else { continue }
            var wanted = Port(monitorOf: router.path, on: best)
            wanted.tunnelKey = port?.tunnelKey ?? 0
            changes[path] = wanted
        }
        return changes
    }
}
