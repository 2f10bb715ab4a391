// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Connects a bridge port to external VXLAN end points (VTEPs, RFC 7348), which must know this host's address. Floods
/// go to each VTEP. Both sides learn stations from traffic.
package struct VXLANEnd: Sendable, Hashable {
    /// The network's identifier, 24 bits.
    package var identifier: UInt32
    /// The remote VTEPs. They reach each other directly.
    package var remotes: [IPv4Address]
    /// The local VTEP address. Default: the host's tunnel address.
    package var local: IPv4Address?
    /// Discovers VTEPs by EVPN; `nil`: they are static.
    package var speaker: EVPNSpeaker?
    /// The local and remote UDP port.
    package var port: UInt16 = VXLAN.port

    package init(identifier: UInt32, remotes: [IPv4Address]) {
        (self.identifier, self.remotes) = (identifier, remotes.sorted { $0.bits < $1.bits })
    }

    /// Maximum other end points per network.
    package static let mostRemotes = 256
}

extension VXLANEnd: Record {
    package static let blank = VXLANEnd(identifier: 0, remotes: [])
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("vni", \.identifier, .number(1...0xff_ffff), "VXLAN network identifier (VNI)").required(),
        Field("vteps", \.remotes, .list(.ipv4), "Addresses of the remote VTEPs; 256 at most"),
        Field("as", \.speaker, .optional(speakers), "EVPN: this host's AS, in place of `vteps`"),
        Field(
            "peers", .list(.string.showing("ADDRESS, or ADDRESS as AS")),
            "EVPN: BGP peers (routers or switches); 64 at most",
            get: \.peers
        ).needs("as"),
        Field("local", \.local, .optional(.ipv4), "Address of the local VTEP").usually("the host's tunnel address"),
        Field("udp", \.port, .number(1...65_535), "UDP port of all VTEPs"),
    ]

    private static let speakers = Form.system.map(read: EVPNSpeaker.init(system:), write: \.system)
    private var peers: [String] { speaker.map { $0.peers.map($0.text) } ?? [] }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        remotes = Set(remotes).sorted { $0.bits < $1.bits }
        for text in given["peers"]?.items.compactMap(\.text) ?? [] {
            guard let peer = speaker?.peer(reading: text) else {
                throw Mistake(
                    "peers has the invalid entry \(text)",
                    "use IPv4 addresses, with the AS if it differs: 192.0.2.4 as 65004",
                    at: "peers")
            }
            if speaker?.peers.contains(where: { $0.address == peer.address }) == true {
                throw Mistake("peers lists \(peer.address) twice", "leave one of them out", at: "peers")
            }
            speaker?.peers.append(peer)
        }
        speaker?.peers.sort { $0.address.bits < $1.address.bits }
    }
}

extension PortPath {
    /// The host interface that leads to external VTEPs.
    package var vxlanInterface: String {
        let digits = String(stableHash("vxlan \(self)") & 0xff_ffff_ffff, radix: 16)
        return "selx" + String(repeating: "0", count: 10 - digits.count) + digits
    }
}

extension Topology {
    /// A port's local VTEP address. Default: the host's first tunnel address.
    package func vxlanLocal(of port: Port) -> IPv4Address? {
        guard let end = port.vxlan, case .exterior(let host, _) = port.attachment else { return nil }
        let own = hosts[host]?.tunnelAddresses ?? [:]
        return end.local ?? own.keys.sorted().lazy.compactMap { own[$0]?.v4 }.first
    }

    /// Bytes of layer 3 that fit through the VXLAN that a port leads to.
    package func vxlanMTU(of port: Port) -> Int? {
        guard port.vxlan != nil, case .exterior(let host, _) = port.attachment else { return nil }
        let own = hosts[host]?.tunnelAddresses ?? [:]
        let local = vxlanLocal(of: port).map { IPAddress($0) }
        let zone = own.keys.sorted().first { own[$0] == local } ?? own.keys.sorted().first { own[$0]?.v4 != nil }
        return (zone.flatMap { zones[$0]?.underlayMTU } ?? 1500) - 20 - 8 - VXLAN.headerLength - 14
    }
}

extension Topology {
    func checkVXLAN(of port: Port, _ found: inout [Problem]) {
        guard let end = port.vxlan else { return }
        func problem(_ reason: String, _ remedy: String) { found.add("\(port.path) vxlan", reason, remedy: remedy) }
        guard port.kind == .bridge || end.speaker != nil else {
            return problem("is set on a router's port", "move it to a bridge port, or set as and peers")
        }
        guard case .exterior(let host, let interface) = port.attachment, interface == port.path.vxlanInterface else {
            return problem("is set on a port with another binding", "set host, and leave interface and peer out")
        }
        checkEVPN(of: port, on: host, problem)
        if end.remotes.isEmpty, end.speaker == nil {
            problem("has no VTEPs", "set vteps: [192.0.2.50], or as and peers")
        }
        if end.remotes.count > VXLANEnd.mostRemotes {
            problem("has \(end.remotes.count) VTEPs", "use \(VXLANEnd.mostRemotes) at most")
        }
        if let local = vxlanLocal(of: port), end.remotes.contains(local) {
            problem("lists \(local), which is this host's own address", "list only remote VTEPs")
        }
        for remote in end.remotes where !remote.isHost {
            problem("lists \(remote), which isn't a host address", "correct it")
        }
        if let local = end.local, !local.isHost {
            problem("has local \(local), which isn't a host address", "correct it")
        }
        if port.kind == .bridge, !port.addresses.isEmpty {
            problem("is set on a port with addresses", "remove the addresses: L2 gateway ports have none")
        }
        // External VTEPs and cluster tunnels can't share a UDP port: the receiver couldn't distinguish them.
        let own = hosts[host]?.tunnelAddresses.keys.contains { zones[$0]?.encapsulation == .vxlan } ?? false
        if own, end.port == tunnelPort {
            problem(
                "needs UDP port \(end.port) of host \(host), which the overlay tunnels use",
                "use tunnel: gre, or set udp to another port here and on the remote VTEPs")
        }
        if end.local == nil, !(hosts[host]?.tunnelAddresses.values.contains { $0.v4 != nil } ?? false) {
            problem("has no address on host \(host)", "set local, or give the host an IPv4 tunnel address")
        }
        for other in ports.bound(to: host).values.joined() where other < port.path {
            guard let theirs = ports[other]?.vxlan else { continue }
            if theirs.identifier == end.identifier, theirs.port == end.port {
                problem(
                    "has the same vni \(end.identifier) on host \(host) as \(other)",
                    "use another vni, or merge the two ports")
            }
        }
    }
}

extension IPv4Address {
    /// Whether it can be the address of one host.
    fileprivate var isHost: Bool { !isMulticast && bits >> 24 != 127 && bits >> 24 != 0 && !isBroadcast }
}
