// SPDX-License-Identifier: Apache-2.0
import Encryption
import TestSupport
import Wire

/// Hosts that exchange keys while nodes restart, keys vanish or differ, messages are lost, and hosts are replaced. It checks:
///
/// * No nonce is used twice with a key.
/// * No packet is lost because the exchange has removed its key.
/// * A host that knows of a removal neither accepts the removed host's packets nor sends any that it could read.
/// * When the faults have ended, all tunnels work, with keys that are newer than both nodes' starts, and few keys are left.
package final class KeyWorld {
    private static let millisecond: UInt64 = 1_000_000
    private static let second = 1000 * millisecond
    private static let faultsEnd = 60 * second
    private static let end = 110 * second

    private var random: SeededRandom
    private let mutation: KeyExchange.Mutation?
    private let lifetime: UInt64
    private let say: (String) -> Void
    private var events = EventQueue<() -> Void>()
    private var now: UInt64 = 0
    /// Indexed by node, removed ones too.
    private var hosts: [KeyHost] = []
    /// The two nodes that know each secret.
    private var holders: [[UInt64]] = [[]]
    /// The highest nonce of each secret.
    private var nonces: [Int: Int] = [:]
    /// Secrets that a receiver's exchange has removed.
    private var retired: Set<Int> = []
    /// The times until which a node's answers, or its packets, are lost.
    private var mute: [UInt64: UInt64] = [:]
    private var blocked: [UInt64: UInt64] = [:]
    private var violation: String?
    package private(set) var counts: [String: Int] = [:]

    package init(seed: UInt64, mutation: KeyExchange.Mutation?, say: @escaping (String) -> Void) {
        random = SeededRandom(seed: seed)
        lifetime = seed % 2 == 0 ? 7 * Self.second : KeyExchange.standardLifetime
        self.mutation = mutation
        self.say = say
    }

    /// Returns the first violation.
    package func live() -> String? {
        hosts = (0..<draw(2...4)).map { KeyHost(node: $0, address: IPv4Address(bits: UInt32($0 + 1))) }
        hosts.forEach(join)
        for _ in 0..<draw(3...15) { events.add({ [unowned self] in causeFault() }, at: draw(0...Self.faultsEnd)) }
        while violation == nil, let (time, event) = events.take(), time < Self.end {
            now = time
            event()
        }
        events = EventQueue()
        checkRecovery()
        return violation
    }

    private var members: [KeyHost] { hosts.filter { !$0.isRemoved } }
    private func draw(_ range: ClosedRange<UInt64>) -> UInt64 { .random(in: range, using: &random) }
    private func byFault(oneIn count: UInt64) -> Bool { now < Self.faultsEnd && draw(1...count) == 1 }
    private func fail(_ text: String) { violation = violation ?? "at \(now / Self.millisecond) ms: \(text)" }

    private func after(_ milliseconds: ClosedRange<UInt64>, _ event: @escaping () -> Void) {
        events.add(event, at: now + draw(milliseconds) * Self.millisecond)
    }

    private func keep(every milliseconds: ClosedRange<UInt64>, _ event: @escaping () -> Void) {
        event()
        after(milliseconds) { self.keep(every: milliseconds, event) }
    }

    private func note(_ kind: String, _ host: KeyHost) {
        counts[kind, default: 0] += 1
        say("\(now / Self.millisecond) ms, node \(host.node): \(kind)")
    }

    // MARK: - Nodes

    private func join(_ host: KeyHost) {
        learnMembers(host)
        start(host)
        keep(every: 900...1100) { self.round(host) }
        keep(every: 100...300) { self.sendPackets(from: host) }
    }

    private func learnMembers(_ host: KeyHost) {
        for other in members where other.address != host.address { host.members[other.address] = other.node }
    }

    private func start(_ host: KeyHost) {
        host.run += 1
        host.secretAtStart = holders.count - 1
        host.exchange = KeyExchange(lifetime: lifetime, mutation: mutation)
        observe(host)
    }

    /// As BFD has it: packets have to pass in both directions.
    private func isDown(_ a: KeyHost, _ b: KeyHost) -> Bool {
        min(a.heard[b.node] ?? 0, b.heard[a.node] ?? 0) + Self.second < now
    }

    @discardableResult
    private func observe(_ host: KeyHost) -> [InnerAddresses: KeyExchange.Peer] {
        var peers: [InnerAddresses: KeyExchange.Peer] = [:]
        for (address, node) in host.members {
            peers[InnerAddresses(local: host.address, remote: address)] = .init(
                node: node, isDown: isDown(host, hosts[Int(node)]))
        }
        let installed = host.installedKeys(now: now)
        for id in host.exchange?.observe(peers, installed, now: now) ?? [] {
            if let key = host.keys.removeValue(forKey: id), !id.isSending { retired.insert(key.secret) }
        }
        return peers
    }

    private func round(_ host: KeyHost) {
        if host.exchange == nil { return }
        if !host.isRemoved, !byFault(oneIn: 2) { learnMembers(host) }
        let peers = observe(host)
        for question in host.exchange?.questions(peers, now: now) ?? [] {
            let receiver = hosts[Int(question.node)]
            transmit(from: host, to: receiver) { self.grant(question, at: receiver, to: host) }
            after(2000...2000) { [run = host.run] in
                if host.run == run { _ = host.exchange?.fail(question, reason: "no answer", now: self.now) }
            }
        }
    }

    /// A message may be lost or late. Connections end with a run, so it never passes between other runs.
    private func transmit(from sender: KeyHost, to receiver: KeyHost, _ deliver: @escaping () -> Void) {
        if byFault(oneIn: 8) { return note("lost messages", sender) }
        after(byFault(oneIn: 6) ? 1000...4000 : 1...30) { [runs = [sender.run, receiver.run]] in
            if runs == [sender.run, receiver.run], receiver.exchange != nil { deliver() }
        }
    }

    private func grant(_ question: KeyExchange.Question, at receiver: KeyHost, to sender: KeyHost) {
        observe(receiver)
        let secret = holders.count
        let spi = KeyID.spis.lowerBound + UInt32(secret)
        guard let id = receiver.exchange?.grant(question.request, from: sender.node, spi: spi, now: now) else { return }
        holders.append([sender.node, receiver.node])
        receiver.install(id, secret: secret, now: now)
        round(receiver)
        if now < mute[receiver.node] ?? 0 { return }
        for _ in 0..<(byFault(oneIn: 5) ? 2 : 1) {
            transmit(from: receiver, to: sender) { [self] in
                observe(sender)
                guard sender.exchange?.awaits(question) == true else { return note("ignored answers", sender) }
                sender.install(KeyID(question.request.tunnel, isSending: true, spi: spi), secret: secret, now: now)
                sender.exchange?.accept(question, spi: spi, now: now)
                note("new keys", sender)
            }
        }
    }

    // MARK: - Packets

    private func sendPackets(from sender: KeyHost) {
        for receiver in members {
            guard let id = sender.sendingKey(to: receiver.address), var key = sender.keys[id] else { continue }
            key.packets += 1
            sender.keys[id] = key
            if nonces.updateValue(key.packets, forKey: key.secret) ?? 0 >= key.packets {
                fail("node \(sender.node) uses nonce \(key.packets) of key \(key.secret) again")
            }
            if holders[key.secret].last != sender.members[receiver.address] {
                fail("node \(sender.node) sends with a key that a removed node has")
            }
            if now < blocked[sender.node] ?? 0 { continue }
            after(1...400) { self.receive(id, secret: key.secret, from: sender, at: receiver) }
        }
    }

    private func receive(_ sent: KeyID, secret: Int, from sender: KeyHost, at receiver: KeyHost) {
        let id = KeyID(sent.tunnel.reversed, isSending: false, spi: sent.spi)
        let isMember = receiver.members[sender.address] == sender.node
        guard receiver.keys[id]?.secret == secret else {
            if isMember, retired.contains(secret), holders[secret].last == receiver.node {
                fail("node \(receiver.node) has removed key \(secret), with which packets still arrive")
            }
            return
        }
        if !isMember { fail("node \(receiver.node) accepts a packet of the removed node \(sender.node)") }
        receiver.keys[id]?.packets += 1
        receiver.heard[sender.node] = now
    }

    // MARK: - Faults

    private func causeFault() {
        guard let host = members.randomElement(using: &random), host.exchange != nil else { return }
        switch draw(0...6) {
        case let kind where kind < 2:
            note(kind == 0 ? "boots" : "restarts", host)
            if kind == 0 { host.keys = [:] }
            host.exchange = nil
            after(100...8000) { self.start(host) }
        case 2:
            note("flushes", host)
            host.keys = host.keys.filter { _ in draw(0...1) == 0 }
        case 3:
            note("keys that differ", host)
            for id in host.keys.keys where !id.isSending { host.keys[id]?.secret = 0 }
        case 4:
            note("series of lost answers", host)
            mute[host.node] = now + draw(1...20) * Self.second
        case 5:
            note("closed tunnels", host)
            blocked[host.node] = now + draw(1...20) * Self.second
        default:
            note("replaced hosts", host)
            host.isRemoved = true
            hosts.append(KeyHost(node: UInt64(hosts.count), address: host.address))
            join(hosts[hosts.count - 1])
        }
    }

    private func checkRecovery() {
        for host in members {
            if host.keys.count > (2 + KeyExchange.mostUnused) * host.members.count {
                fail("node \(host.node) has \(host.keys.count) keys")
            }
            for other in members where other !== host {
                let tunnel = "the tunnel from node \(host.node) to \(other.node)"
                guard !isDown(host, other), let key = host.sendingKey(to: other.address).flatMap({ host.keys[$0] })
                else {
                    return fail("\(tunnel) doesn't heal")
                }
                if key.secret <= max(host.secretAtStart, other.secretAtStart) {
                    fail("\(tunnel) has a key from before a start")
                }
                if now - key.installed > lifetime + 2 * Self.second { fail("\(tunnel) has an old key") }
            }
        }
    }
}
