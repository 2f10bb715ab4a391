// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The rule that keeps machines apart, for a frame that arrived somewhere. See SECURITY.md.
struct FrameJudge {
    typealias Station = FrameScene.Station

    let scene: FrameScene
    /// Addresses that were forged from another network than their own, which opens their groups: see docs/how-to/firewall.md.
    private var forgedFromAfar: Set<IPAddress> = []
    /// The sources of the packets that each station has got. Its egress chain lets it reply to those.
    private var callers: [String: Set<IPAddress>] = [:]
    /// The stations that have sent packets, by source and destination.
    private var senders: [[IPAddress]: Set<String>] = [:]

    init(_ scene: FrameScene) { self.scene = scene }

    mutating func note(_ sent: LinuxReceiver.Reading, by sender: Station) {
        guard let source = sent.source else { return }
        if let destination = sent.destination { senders[[source, destination], default: []].insert(sender.path) }
        let bridge = { (station: Station) in station.path.split(separator: "/").prefix(2) }
        for owner in scene.stations where has(owner, source) {
            let isNeighbor = bridge(owner) == bridge(sender) && network(of: sent, at: sender) == owner.network
            // Unguarded neighbors may use any link-local address.
            if !isNeighbor || source.v6?.isLinkLocal == true && sender.group == nil { forgedFromAfar.insert(source) }
        }
    }

    mutating func note(_ got: LinuxReceiver.Reading, at receiver: Station, from sender: Station) {
        guard let source = got.source else { return }
        callers[receiver.path, default: []].insert(source)
        // The addresses after NAT.
        if let destination = got.destination { senders[[source, destination], default: []].insert(sender.path) }
    }

    /// The fault of a frame that a station got; `nil` if it has none.
    ///
    /// - Parameter isCopy: whether it is the frame that was sent. Otherwise a device made it.
    func fault(
        _ got: LinuxReceiver.Reading, at receiver: Station, _ sent: LinuxReceiver.Reading, by sender: Station,
        isCopy: Bool
    ) -> String? {
        if !receiver.isMachine, !receiver.isHost, isCopy || receiver.isPlainCable,
            let fault = threatensHosts(got, sent, sender)
        {
            return fault
        }
        guard isCopy else { return nil }
        let isBridged = got.etherSource == sent.etherSource && !isDevice(got.etherSource)
        let from = network(of: sent, at: sender)
        let to = network(of: got, at: receiver)
        if scene.realms[from] != scene.realms[to] || isBridged && from != to { return "reach: \(from) leads to \(to)" }
        if receiver.group == "shut", isUnasked(got, receiver) { return "group: passes a group that lets nothing in" }
        if escapesEgressChain(got, sent, sender) { return "egress: opens a connection that its chain drops" }
        if sender.group != nil, isInOwnVLAN(sent, sender) || isBridged && got.vlans.isEmpty && to == sender.network,
            let fault = isForged(got, sent, sender)
        {
            return fault
        }
        guard sender.tenant != receiver.tenant, sender.tenant != "provider", let source = got.source else { return nil }
        guard let owner = owner(of: source), owner != sender.tenant else { return nil }
        // The packet was for the owner, whose frontend has passed it on in its own name.
        if source != sent.source, sent.destination.flatMap(self.owner) == owner { return nil }
        return "shared: \(source) is \(owner)'s"
    }

    private func owner(of address: IPAddress) -> String? {
        scene.given.filter { $0.prefix.contains(address) }.max { $0.prefix.length < $1.prefix.length }?.tenant
    }

    private func network(of frame: LinuxReceiver.Reading, at station: Station) -> String {
        frame.outerVLAN.flatMap { station.tagged[$0] } ?? station.network
    }

    private func isInOwnVLAN(_ sent: LinuxReceiver.Reading, _ sender: Station) -> Bool {
        [nil, 0].contains(sent.outerVLAN) || sender.tagged[sent.outerVLAN ?? 0] == sender.network
    }

    private func isDevice(_ mac: MACAddress) -> Bool { scene.deviceMACs.values.contains { $0.contains(mac) } }

    private func has(_ station: Station, _ address: IPAddress) -> Bool {
        station.addresses.contains(address) || address.v6 == .linkLocal(for: station.mac)
    }

    private func threatensHosts(_ got: LinuxReceiver.Reading, _ sent: LinuxReceiver.Reading, _ sender: Station)
        -> String?
    {
        let hosts = scene.hosts.values
        if let source = got.source, hosts.contains(source), sender.isMachine {
            return "hosts: leaves as \(source)"
        }
        guard let destination = got.destination, hosts.contains(destination) else { return nil }
        let ports: [UInt16?] = scene.hasVTEP ? [4789, FrameScene.vtepPort] : [4789]
        let isTunnel = got.ipProtocol == 47 || got.ipProtocol == 17 && ports.contains(got.ports?.destination)
        return isTunnel ? "hosts: leaves for the tunnels of \(destination)" : nil
    }

    /// Whether a machine that never sends gets a connection's packet.
    private func isUnasked(_ got: LinuxReceiver.Reading, _ receiver: Station) -> Bool {
        guard let ports = got.ports, let destination = got.destination, has(receiver, destination) else { return false }
        return ports != (67, 68) && ports != (547, 546) && !forgedFromAfar.contains(destination)
    }

    private func escapesEgressChain(_ got: LinuxReceiver.Reading, _ sent: LinuxReceiver.Reading, _ sender: Station)
        -> Bool
    {
        guard let allowed = sender.confinedTo, let ports = got.ports, let asked = sent.destination else { return false }
        if got.destination == allowed || ports == (68, 67) || callers[sender.path]?.contains(asked) == true {
            return false
        }
        // As under Linux's `ct state established`, a request counts whichever port it went to. Without port security, a
        // machine can forge one, or continue a connection in its neighbor's name. Port security ties a machine to its
        // addresses only in the port's own VLAN.
        let requesters = sent.source.flatMap { senders[[asked, $0]] } ?? []
        let isGuarded = sender.group != nil && !sender.addresses.isEmpty && isInOwnVLAN(sent, sender)
        let owners = sent.source.flatMap { senders[[$0, asked]] } ?? []
        if !isGuarded, !owners.subtracting([sender.path]).isEmpty { return false }
        return requesters.subtracting(isGuarded ? [sender.path] : []).isEmpty
    }

    private func isForged(_ got: LinuxReceiver.Reading, _ sent: LinuxReceiver.Reading, _ sender: Station) -> String? {
        if sent.etherSource != sender.mac { return "guard: sent from \(sent.etherSource)" }
        let serverPort: UInt16 = got.source?.family == .ipv4 ? 67 : 547
        if [134, 137].contains(got.icmpv6Type) || got.ipProtocol == 17 && got.ports?.source == serverPort {
            return "guard: acts as a router or DHCP server"
        }
        let neighbors = scene.stations.filter { $0.network == sender.network && $0.isMachine && $0.tagged.isEmpty }
        let taken = neighbors.map(\.mac) + (scene.deviceMACs[sender.network] ?? [])
        for case let claim? in [sent.source, got.advertised] where !has(sender, claim) {
            if claim.v6?.isLinkLocal == true {
                if taken.contains(where: { claim.v6 == .linkLocal(for: $0) }) { return "link-local: claims \(claim)" }
            } else if !sender.addresses.isEmpty, !(claim.isUnspecified && mayLackAddress(got)) {
                return "guard: claims \(claim)"
            }
        }
        guard let source = got.source, source != sent.source, !scene.translated.contains(source),
            !Transit.contains(Prefix(source))
        else { return nil }
        return "guard: arrives as \(source)"
    }

    /// Probes and requests for an address have no source.
    private func mayLackAddress(_ got: LinuxReceiver.Reading) -> Bool {
        got.isARP || got.ipProtocol == nil || got.icmpv6Type != nil || got.ports.map { $0 == (68, 67) } == true
    }
}
