// SPDX-License-Identifier: Apache-2.0

/// Decides when a host asks for keys, and when it removes them. It has no clock, no I/O and no secret.
///
/// Each direction of a tunnel goes by itself, so requests can't collide and need no majority:
///
/// 1. The sender asks: after its own or the receiver's start, when its key is old, and while the tunnel is down.
/// 2. The receiver draws a key, installs it, and answers. Every request gets another key.
/// 3. The sender installs the answer to its latest request, once. So no nonce repeats, and keys are used in the order in
///    which they were drawn.
/// 4. The receiver removes older keys a while after the first packet with a newer one, never by their age.
///
/// Times are monotonic nanoseconds.
package struct KeyExchange: Sendable {
    /// The other end of a tunnel.
    package struct Peer: Sendable {
        /// The ID of its node. A new node at the same address inherits no key.
        package var node: UInt64
        /// Whether probes get no answer.
        package var isDown: Bool

        package init(node: UInt64, isDown: Bool) {
            self.node = node
            self.isDown = isDown
        }
    }

    /// A request to send. Its end must be reported, by ``accept(_:spi:now:)`` or ``fail(_:reason:now:)``.
    package struct Question: Sendable {
        package var node: UInt64
        package var request: TunnelKeyRequest
        fileprivate var serial: UInt64
    }

    /// The keys of a tunnel, for reports.
    package struct Status: Sendable {
        /// Ages of the sending key and of the receiving key in use; `nil` without one.
        package var sendingAge: UInt64?
        package var receivingAge: UInt64?
        /// Sending keys that this run got.
        package var changes: UInt64
        /// The reason why requests fail, and for how long they have.
        package var failure: (reason: String, duration: UInt64)?
    }

    /// Mistakes that the simulation plants, and must find.
    package enum Mutation: String, Sendable, CaseIterable {
        case takesAnyAnswer
        case retiresByAge
        case retiresAtOnce
        case evictsKeyInUse
        case ignoresDeadTunnel
        case ignoresPeerStart
        case trustsSuccessor
    }

    package static let standardLifetime: UInt64 = 3_600_000_000_000
    /// Time for late packets with the old key, from the first packet with the new one.
    package static let overlap: UInt64 = 5_000_000_000
    /// Time that a new key gets to bring a dead tunnel up. BFD needs three packets, at one a second.
    package static let healingPause: UInt64 = 3_000_000_000
    /// Granted keys of a tunnel that no packet has used. Each lost answer leaves one.
    package static let mostUnused = 4
    private static let retryPauses: ClosedRange<UInt64> = 50_000_000...1_000_000_000

    private struct Key {
        var spi: UInt32
        /// Negative for a key that seems older than the clock.
        var installed: Int64
        /// Whether an earlier run installed it. The order of such keys is unknown.
        var isInherited = false
        var firstUse: UInt64?

        func age(_ now: UInt64) -> UInt64 { UInt64(clamping: Int64(now) - installed) }
    }

    private struct Tunnel {
        var node: UInt64
        var sending: Key?
        /// Oldest first.
        var receiving: [Key] = []
        /// Whether one of the two nodes has started since the sending key was drawn.
        var isStale = true
        var openQuestion: UInt64?
        var retryPause: UInt64 = 0
        var retryTime: UInt64 = 0
        var failure: (reason: String, since: UInt64)?
        var changes: UInt64 = 0
    }

    private let lifetime: UInt64
    private let mutation: Mutation?
    private var tunnels: [InnerAddresses: Tunnel] = [:]
    private var serial: UInt64 = 0
    private var hasInherited = false

    package init(lifetime: UInt64 = standardLifetime, mutation: Mutation? = nil) {
        self.lifetime = lifetime
        self.mutation = mutation
    }

    /// Takes the facts: the tunnels that should have keys, and the keys that the engine has. Call it about once a second,
    /// and before ``questions(_:now:)`` and ``grant(_:from:spi:now:)``.
    ///
    /// - Returns: the keys to remove.
    package mutating func observe(_ peers: [InnerAddresses: Peer], _ installed: [InstalledKey], now: UInt64) -> [KeyID]
    {
        let byTunnel = Dictionary(grouping: installed, by: \.id.tunnel)
        tunnels = tunnels.filter { peers[$0.key] != nil }
        for (addresses, peer) in peers {
            if mutation == .trustsSuccessor { tunnels[addresses]?.node = peer.node }
            var tunnel = tunnels[addresses].flatMap { $0.node == peer.node ? $0 : nil } ?? Tunnel(node: peer.node)
            let keys = byTunnel[addresses] ?? []
            if !hasInherited { inherit(keys, &tunnel, now) }
            follow(keys, &tunnel, now)
            tunnels[addresses] = tunnel
        }
        hasInherited = true
        return installed.map(\.id).filter { id in
            guard let tunnel = tunnels[id.tunnel] else { return true }
            return id.isSending ? tunnel.sending?.spi != id.spi : !tunnel.receiving.contains { $0.spi == id.spi }
        }
    }

    private func inherit(_ keys: [InstalledKey], _ tunnel: inout Tunnel, _ now: UInt64) {
        for found in keys.sorted(by: { $0.age > $1.age }) {
            let key = Key(spi: found.id.spi, installed: Int64(now) - Int64(clamping: found.age), isInherited: true)
            if found.id.isSending { tunnel.sending = key } else { tunnel.receiving.append(key) }
        }
    }

    private func follow(_ keys: [InstalledKey], _ tunnel: inout Tunnel, _ now: UInt64) {
        if !keys.contains(where: { $0.id.isSending && $0.id.spi == tunnel.sending?.spi }) { tunnel.sending = nil }
        tunnel.receiving = tunnel.receiving.compactMap { known in
            guard let found = keys.first(where: { !$0.id.isSending && $0.id.spi == known.spi }) else { return nil }
            var key = known
            if found.isUsed || mutation == .retiresByAge { key.firstUse = key.firstUse ?? now }
            return key
        }
        let overlap = mutation == .retiresAtOnce ? 0 : Self.overlap
        let settled = tunnel.receiving.lastIndex { key in
            !key.isInherited && key.firstUse.map { now >= $0 + overlap } ?? false
        }
        tunnel.receiving.removeFirst(settled ?? 0)
    }

    // MARK: - The sender

    /// The requests that are due.
    package mutating func questions(_ peers: [InnerAddresses: Peer], now: UInt64) -> [Question] {
        var questions: [Question] = []
        for (addresses, tunnel) in tunnels.sorted(by: { $0.key < $1.key }) {
            let isDown = peers[addresses]?.isDown == true && mutation != .ignoresDeadTunnel
            let age = tunnel.sending?.age(now) ?? .max
            // Up to a sixteenth earlier, so that keys of one moment don't stay together.
            let due = lifetime - lifetime / 4096 * UInt64((tunnel.sending?.spi ?? 0) % 256)
            guard tunnel.isStale || age >= due || isDown && age >= Self.healingPause else {
                tunnels[addresses]?.failure = nil
                continue
            }
            guard tunnel.openQuestion == nil, now >= tunnel.retryTime else { continue }
            serial += 1
            tunnels[addresses]?.openQuestion = serial
            let granted = tunnel.receiving.filter { !$0.isInherited }.map(\.spi)
            let request = TunnelKeyRequest(tunnel: addresses, sending: tunnel.sending?.spi ?? 0, granted: granted)
            questions.append(Question(node: tunnel.node, request: request, serial: serial))
        }
        return questions
    }

    /// Whether an answer may be installed: it is the first one to the tunnel's latest request.
    package func awaits(_ question: Question) -> Bool {
        tunnels[question.request.tunnel]?.openQuestion == question.serial || mutation == .takesAnyAnswer
    }

    /// Notes that an awaited answer was installed.
    package mutating func accept(_ question: Question, spi: UInt32, now: UInt64) {
        guard let old = tunnels[question.request.tunnel] else { return }
        tunnels[question.request.tunnel] = Tunnel(
            node: old.node, sending: Key(spi: spi, installed: Int64(now)), receiving: old.receiving, isStale: false,
            changes: old.changes + 1)
    }

    /// Notes that a request brought no key. The old one stays in use.
    ///
    /// - Returns: the pause before the next request.
    package mutating func fail(_ question: Question, reason: String, now: UInt64) -> UInt64 {
        guard var tunnel = tunnels[question.request.tunnel], tunnel.openQuestion == question.serial else { return 0 }
        tunnel.openQuestion = nil
        tunnel.failure = (reason, tunnel.failure?.since ?? now)
        tunnel.retryPause = min(max(2 * tunnel.retryPause, Self.retryPauses.lowerBound), Self.retryPauses.upperBound)
        tunnel.retryTime = now + tunnel.retryPause
        tunnels[question.request.tunnel] = tunnel
        return tunnel.retryPause
    }

    // MARK: - The receiver

    /// Decides on a request. The caller draws the key, and installs it before it answers.
    ///
    /// - Returns: the name of the new key; `nil` if the node isn't the other end of that tunnel.
    package mutating func grant(_ request: TunnelKeyRequest, from node: UInt64, spi: UInt32, now: UInt64) -> KeyID? {
        let addresses = request.tunnel.reversed
        guard var tunnel = tunnels[addresses], tunnel.node == node else { return nil }
        let unused = tunnel.receiving.filter { key in
            mutation == .evictsKeyInUse || key.firstUse == nil && key.spi != request.sending
        }
        let evicted = unused.dropLast(Self.mostUnused - 1).map(\.spi)
        tunnel.receiving.removeAll { evicted.contains($0.spi) }
        tunnel.receiving.append(Key(spi: spi, installed: Int64(now)))
        if !request.granted.contains(tunnel.sending?.spi ?? 0), mutation != .ignoresPeerStart {
            // A peer that has just started would answer now.
            if !tunnel.isStale { tunnel.retryTime = now }
            tunnel.isStale = true
        }
        tunnels[addresses] = tunnel
        return KeyID(addresses, isSending: false, spi: spi)
    }

    // MARK: - Reports

    package func statuses(now: UInt64) -> [InnerAddresses: Status] {
        tunnels.mapValues { tunnel in
            Status(
                sendingAge: tunnel.sending?.age(now),
                receivingAge: (tunnel.receiving.last { $0.firstUse != nil } ?? tunnel.receiving.last)?.age(now),
                changes: tunnel.changes, failure: tunnel.failure.map { ($0.reason, now - $0.since) })
        }
    }
}
