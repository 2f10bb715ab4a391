// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Glibc
import Gossip
import Linux
import Synchronization
import TLS
import Wire

/// Counters of a ``StatePort``.
package struct StatePortCounters: Sendable, Equatable {
    package var sent: UInt64 = 0
    /// Datagrams that could not be sent: no key yet, no address of the peer, or refused by the kernel.
    package var unsent: UInt64 = 0
    /// Authentic datagrams.
    package var received: UInt64 = 0
    /// Datagrams that the kernel dropped: wrong length, unknown sender or start, or no room in the socket's buffer.
    package var refused: UInt64 = 0
    /// Datagrams with an unknown secret, or from a node or start that isn't a peer's.
    package var strangers: UInt64 = 0
    /// Datagrams that failed authentication.
    package var forged: UInt64 = 0
    /// Authentic datagrams that were received before.
    package var replayed: UInt64 = 0
    /// Datagrams of a wrong length or version.
    package var malformed: UInt64 = 0
}

/// UDP socket for encrypted datagrams between nodes (AES-256-GCM). A node's key is derived from a secret of the cluster, the
/// node's id and its start. A counter is the nonce.
///
/// Only nodes with the secret can read or write datagrams, and ``ReplayWindow`` rejects replayed ones. Peers learn a node's
/// start over TLS, so datagrams recorded before a restart are worthless.
///
/// Header: version (1 byte), number of the secret (1), the sender's start, truncated (4), its id (8), counter (8). The header,
/// the receiver's id and the receiver's start are authenticated with the payload. An authentication tag of 16 bytes follows.
///
/// A *greeting* tells a peer the sender's start where TLS can't. Its header has all ones for the start, and the whole start behind
/// the counter (8). It has no payload, and fits any start of the receiver. A replayed one is harmless: only a later start counts.
package final class StatePort: StateTransport {
    /// Address and current start of a peer.
    package struct Peer: Sendable, Equatable {
        /// Host name or address.
        package var host: String
        package var port: Int
        /// The peer's current start; 0 while it isn't known.
        package var epoch: UInt64

        package init(host: String, port: Int, epoch: UInt64) {
            self.host = host
            self.port = port
            self.epoch = epoch
        }
    }

    static let version: UInt8 = 1
    static let headerBytes = 22
    private static let greetingStart = UInt32.max
    private static let greetingBytes = headerBytes + 8
    /// Maximum length of a received datagram, header included.
    static let largest = 9000
    /// Datagrams that are read before due work is done.
    private static let burst = Int(CL_DATAGRAMS_AT_ONCE)
    /// Bursts that ``receiveWaiting()`` reads at most.
    private static let waitingBursts = 256

    /// Minimum time between two reads while datagrams keep arriving, nanoseconds. Reading several at once costs little more
    /// than reading one.
    private static let pause: UInt64 = 200_000
    /// Empty reads before the thread waits in epoll again. Waking it costs sender and receiver more than an empty read.
    private static let emptyReads = 2

    let own: PeerID
    private let epoch: UInt64
    private let cluster: String
    /// Additional authenticated data of datagrams to this start.
    private let additionalData: [UInt8]
    private let socket: Descriptor
    private let family: Int32
    private let wakeup: Descriptor
    private let epoll: Descriptor
    /// Secret factors by which the kernel recognizes peers; see `cl_datagram_accept_only`.
    private let factors: [UInt32] = (0..<3).map { _ in .random(in: .min ... .max) | 1 }

    /// Key for sending, in a class because ``DatagramKey`` can't be copied.
    private final class Sealer: @unchecked Sendable {  // only used with `sending` locked
        var key: DatagramKey
        init(_ key: consuming DatagramKey) { self.key = key }
    }
    private struct Sending {
        /// Nonce of the next datagram. It starts with the wall clock, above all nonces of earlier runs unless the clock was set
        /// back. If a node's directory is restored from a copy, a start and its key repeat, but nonces must not.
        var counter = UInt64(max(0, Date().timeIntervalSince1970 * 1e6)) << 10
        var number: UInt8 = 0
        var sealer: Sealer?
        /// Socket addresses by peer, with the additional authenticated data.
        var addresses: [PeerID: (bytes: [UInt8], additionalData: [UInt8])] = [:]
        var counts = (sent: UInt64(0), unsent: UInt64(0))
    }
    private struct Receiving: ~Copyable {
        var secrets: [UInt8: [UInt8]] = [:]
        var peers: [PeerID: Peer] = [:]
        var windows: [PeerID: ReplayWindow] = [:]
        var counters = StatePortCounters()
        /// The kernel's counter of dropped datagrams at the last query. It wraps.
        var dropped: UInt32 = 0
    }
    /// Key for one peer's datagrams.
    private final class Opener {
        var key: DatagramKey
        let epoch: UInt64
        init(_ key: consuming DatagramKey, _ epoch: UInt64) {
            self.key = key
            self.epoch = epoch
        }
    }
    /// State for reading datagrams.
    private final class Inbox: @unchecked Sendable {  // only used with `inbox` locked
        /// Not initialized: only the pages that datagrams reach take memory.
        let buffer = UnsafeMutableRawPointer.allocate(byteCount: StatePort.largest * StatePort.burst, alignment: 16)
        var lengths = [Int32](repeating: 0, count: StatePort.burst)
        var openers: [PeerID: [UInt8: Opener]] = [:]
        var delivered: UInt64 = 0
        let receive: @Sendable ([UInt8], PeerID, UInt64) -> Void
        let greeted: @Sendable (PeerID, UInt64) -> Void

        init(
            receive: @escaping @Sendable ([UInt8], PeerID, UInt64) -> Void,
            greeted: @escaping @Sendable (PeerID, UInt64) -> Void
        ) {
            (self.receive, self.greeted) = (receive, greeted)
        }

        deinit { buffer.deallocate() }
    }
    /// Locked until what was read is delivered. So whoever finds the socket empty knows that nothing is half-way.
    private let inbox = Mutex<Inbox?>(nil)
    private let sending = Mutex(Sending())
    private let receiving = Mutex(Receiving())
    private let isStopping = Atomic<Bool>(false)
    /// Whether secrets or peers changed since the receiving thread derived its keys.
    private let isStale = Atomic<Bool>(false)

    /// Opens a UDP port on all addresses.
    package init(own: PeerID, epoch: UInt64, cluster: String, port: UInt16) throws(SystemError) {
        self.own = own
        self.epoch = epoch
        self.cluster = cluster
        additionalData = StatePort.additionalData(own, epoch: epoch)
        var family: Int32 = 0
        socket = Descriptor(
            try SystemError.check(cl_datagram_socket(port, 8 << 20, &family), "open UDP port \(port)"))
        self.family = family
        wakeup = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        epoll = Descriptor(try SystemError.check(cl_epoll_create(), "create an epoll descriptor"))
        _ = try SystemError.check(cl_epoll_add(epoll.number, socket.number, 0), "watch UDP port \(port)")
        _ = try SystemError.check(cl_epoll_add(epoll.number, wakeup.number, 1), "watch an event descriptor")
        try accept(only: [:])
    }

    // MARK: - Secrets and peers

    private func info(_ sender: PeerID, _ epoch: UInt64) -> [UInt8] {
        Array("selvage flow state \(cluster) \(sender) \(epoch)".utf8)
    }

    /// Sets the secrets, and the number of the one used for sending.
    package func setSecrets(_ secrets: [UInt8: [UInt8]], active: UInt8?) throws(TLSError) {
        var sealer: Sealer?
        if let active, let secret = secrets[active] {
            sealer = Sealer(try DatagramKey(secret: secret, info: info(own, epoch), seals: true))
        }
        let new = sealer
        receiving.withLock { $0.secrets = secrets }
        isStale.store(true, ordering: .releasing)
        sending.withLock { sending in
            sending.number = active ?? 0
            // The counter continues with the new key, so that no nonce is ever used twice.
            sending.sealer = new
        }
    }

    /// Sets the peers. Names that can't be resolved now are tried again at the next call.
    package func setPeers(_ peers: [PeerID: Peer]) {
        let known = receiving.withLock { $0.peers }
        // Call the resolver only for new peers and for names that failed before.
        guard known != peers || sending.withLock({ $0.addresses.count }) < peers.count else { return }
        // Known addresses stay, even if their names can't be resolved at the moment.
        let before = sending.withLock { $0.addresses }
        var addresses: [PeerID: (bytes: [UInt8], additionalData: [UInt8])] = [:]
        for (id, peer) in peers {
            if known[id] == peer, let bytes = before[id]?.bytes {
                addresses[id] = (bytes, StatePort.additionalData(id, epoch: peer.epoch))
                continue
            }
            var storage = [UInt8](repeating: 0, count: Int(CL_ADDRESS_SIZE))
            let length = cl_resolve(peer.host, UInt16(truncatingIfNeeded: peer.port), family, &storage)
            let isSame = known[id]?.host == peer.host && known[id]?.port == peer.port
            if let bytes = length > 0 ? Array(storage.prefix(Int(length))) : isSame ? before[id]?.bytes : nil {
                addresses[id] = (bytes, StatePort.additionalData(id, epoch: peer.epoch))
            }
        }
        let found = addresses
        sending.withLock { $0.addresses = found }
        receiving.withLock { receiving in
            for (id, peer) in receiving.peers where peers[id]?.epoch != peer.epoch { receiving.windows[id] = nil }
            receiving.peers = peers
        }
        // If the filter doesn't fit the kernel, `open` rejects unknown senders one by one.
        try? accept(only: peers)
        isStale.store(true, ordering: .releasing)
    }

    /// Makes the kernel drop datagrams that aren't from a known start of a peer. So strangers can't keep this node busy.
    private func accept(only peers: [PeerID: Peer]) throws(SystemError) {
        let starts = peers.filter { $0.value.epoch != 0 }.map { ($0.key, UInt32(truncatingIfNeeded: $0.value.epoch)) }
        do {
            try accept(only: starts + peers.keys.map { ($0, StatePort.greetingStart) })
        } catch {
            // In a very large cluster, the filter has no room for greetings.
            try accept(only: starts)
        }
    }

    private func accept(only senders: [(id: PeerID, start: UInt32)]) throws(SystemError) {
        let words = senders.flatMap { [$0.start, UInt32($0.id.value >> 32), UInt32(truncatingIfNeeded: $0.id.value)] }
        _ = try SystemError.check(
            cl_datagram_accept_only(
                socket.number, Int32(StatePort.headerBytes + DatagramKey.tagBytes), Int32(StatePort.largest),
                Int32(StatePort.version), factors, words, Int32(words.count / 3)), "filter datagrams")
    }

    package var counters: StatePortCounters {
        var counters = receiving.withLock { receiving in
            var dropped: UInt32 = 0
            if cl_datagram_dropped(socket.number, &dropped) == 0 {
                receiving.counters.refused &+= UInt64(dropped &- receiving.dropped)
                receiving.dropped = dropped
            }
            return receiving.counters
        }
        (counters.sent, counters.unsent) = sending.withLock { $0.counts }
        return counters
    }

    // MARK: - Sending

    /// Room for the header, which ``send(_:to:)`` writes.
    package var headroom: Int { StatePort.headerBytes }

    private func writeHeader(_ number: UInt8, _ counter: UInt64, to datagram: inout [UInt8]) {
        datagram.withUnsafeMutableBytes { out in
            out[0] = StatePort.version
            out[1] = number
            out.storeBytes(of: UInt32(truncatingIfNeeded: epoch).bigEndian, toByteOffset: 2, as: UInt32.self)
            out.storeBytes(of: own.value.bigEndian, toByteOffset: 6, as: UInt64.self)
            out.storeBytes(of: counter.bigEndian, toByteOffset: 14, as: UInt64.self)
        }
    }

    /// Additional authenticated data: the receiver and its start. A receiver that restarts has lost its replay window.
    /// Datagrams recorded before then fail authentication.
    static func additionalData(_ receiver: PeerID, epoch: UInt64) -> [UInt8] {
        var out = ByteWriter()
        out.number(receiver.value)
        out.number(epoch)
        return out.bytes
    }

    /// Encrypts and sends a datagram that starts with ``headroom`` free bytes. Drops it if there is no key or no address yet.
    package func send(_ datagram: consuming [UInt8], to peer: PeerID) {
        precondition(datagram.count >= StatePort.headerBytes, "no room for the header")
        var datagram = datagram
        sending.withLock { sending in
            guard let address = sending.addresses[peer], let sealer = sending.sealer else {
                sending.counts.unsent &+= 1
                return
            }
            let counter = sending.counter
            sending.counter += 1
            writeHeader(sending.number, counter, to: &datagram)
            guard
                sealer.key.seal(
                    &datagram, header: StatePort.headerBytes, counter: counter, additionalData: address.additionalData),
                cl_datagram_send(
                    socket.number, address.bytes, Int32(address.bytes.count), datagram, datagram.count) > 0
            else {
                sending.counts.unsent &+= 1
                return
            }
            sending.counts.sent &+= 1
        }
    }

    /// Sends a greeting, unless there is no key or no address yet.
    package func greet(_ peer: PeerID) {
        sending.withLock { sending in
            guard let address = sending.addresses[peer], let sealer = sending.sealer else { return }
            let counter = sending.counter
            sending.counter += 1
            var out = ByteWriter()
            out.raw([StatePort.version, sending.number])
            out.number(StatePort.greetingStart)
            for number in [own.value, counter, epoch] { out.number(number) }
            var datagram = out.finish()
            guard
                sealer.key.seal(
                    &datagram, header: StatePort.greetingBytes, counter: counter,
                    additionalData: StatePort.additionalData(peer, epoch: 0))
            else { return }
            _ = cl_datagram_send(socket.number, address.bytes, Int32(address.bytes.count), datagram, datagram.count)
        }
    }

    // MARK: - Receiving

    /// Wakes the receiving thread, so that it does due work. Thread-safe.
    package func wake() { cl_eventfd_signal(wakeup.number) }

    package func stop() {
        isStopping.store(true, ordering: .releasing)
        wake()
    }

    /// Receives until ``stop()``. Blocks the calling thread.
    ///
    /// - Parameters:
    ///   - receive: takes an authentic datagram, its sender and the time.
    ///   - step: does due work and returns the time when more is due. Times are nanoseconds of the monotonic clock.
    ///   - greeted: takes a peer and a start of it that is later than the known one.
    package func run(
        receive: @escaping @Sendable ([UInt8], PeerID, UInt64) -> Void, step: (UInt64) -> UInt64,
        greeted: @escaping @Sendable (PeerID, UInt64) -> Void = { _, _ in }
    ) {
        inbox.withLock { $0 = Inbox(receive: receive, greeted: greeted) }
        defer { inbox.withLock { $0 = nil } }
        var due: UInt64 = 0
        var last: UInt64 = 0
        // Reads left before the thread waits in epoll.
        var readsLeft = 0
        var data = [UInt64](repeating: 0, count: 2)
        var events = [UInt32](repeating: 0, count: 2)
        cl_thread_pauses_exactly()
        while !isStopping.load(ordering: .acquiring) {
            var now = monotonicNanoseconds()
            var mayRead = readsLeft > 0
            if !mayRead {
                let milliseconds = due <= now ? 0 : min((due - now + 999_999) / 1_000_000, 1000)
                let ready = cl_epoll_wait(epoll.number, &data, &events, 2, Int32(milliseconds))
                for index in 0..<max(0, Int(ready)) {
                    if data[index] == 1 { cl_eventfd_drain(wakeup.number) } else { mayRead = true }
                }
                now = monotonicNanoseconds()
            }
            if mayRead {
                let isSoon = now < last &+ StatePort.pause
                if isSoon { cl_pause(last &+ StatePort.pause - now) }
                let count = inbox.withLock { $0.map(deliverBurst) ?? 0 }
                // A full burst means that more is waiting: read on without a pause.
                last = count < StatePort.burst ? monotonicNanoseconds() : 0
                readsLeft = count > 0 && isSoon ? StatePort.emptyReads : max(0, readsLeft - 1)
            }
            due = step(monotonicNanoseconds())
        }
    }

    package func receiveWaiting() -> UInt64 {
        inbox.withLock { inbox in
            guard let inbox else { return 0 }
            let before = inbox.delivered
            for _ in 0..<StatePort.waitingBursts { if deliverBurst(inbox) < StatePort.burst { break } }
            // Acknowledgements and requests may be due sooner now.
            if inbox.delivered != before { wake() }
            return inbox.delivered
        }
    }

    /// Returns the number of datagrams that were read.
    private func deliverBurst(_ inbox: Inbox) -> Int {
        let count = Int(
            cl_datagram_receive(socket.number, inbox.buffer, StatePort.largest, Int32(StatePort.burst), &inbox.lengths))
        guard count > 0 else { return 0 }
        if isStale.exchange(false, ordering: .acquiring) { inbox.openers.removeAll() }
        let now = monotonicNanoseconds()
        for place in 0..<count {
            // Longer datagrams were truncated: reject them as malformed.
            let length = inbox.lengths[place] > StatePort.largest ? 0 : Int(inbox.lengths[place])
            let datagram = UnsafeMutableRawBufferPointer(start: inbox.buffer + place * StatePort.largest, count: length)
            if StatePort.isGreeting(datagram) {
                if let (sender, epoch) = open(greeting: datagram) { inbox.greeted(sender, epoch) }
            } else if let (bytes, sender) = open(datagram, &inbox.openers) {
                inbox.receive(bytes, sender, now)
                inbox.delivered &+= 1
            }
        }
        return count
    }

    private static func isGreeting(_ datagram: UnsafeMutableRawBufferPointer) -> Bool {
        datagram.count == greetingBytes + DatagramKey.tagBytes && datagram[0] == version
            && datagram.loadUnaligned(fromByteOffset: 2, as: UInt32.self) == greetingStart
    }

    /// The sender and start of a greeting; `nil` if it isn't authentic, or its start is no news.
    private func open(greeting: UnsafeMutableRawBufferPointer) -> (PeerID, UInt64)? {
        func number(at offset: Int) -> UInt64 {
            UInt64(bigEndian: greeting.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        let sender = PeerID(number(at: 6))
        let epoch = number(at: StatePort.headerBytes)
        let secretNumber = greeting[1]
        let secret: [UInt8]? = receiving.withLock { receiving in
            receiving.peers[sender].flatMap { $0.epoch < epoch ? receiving.secrets[secretNumber] : nil }
        }
        guard let secret, var key = try? DatagramKey(secret: secret, info: info(sender, epoch), seals: false) else {
            return nil
        }
        let content = key.open(
            greeting, header: StatePort.greetingBytes, counter: number(at: 14),
            additionalData: StatePort.additionalData(own, epoch: 0))
        if content != nil { return (sender, epoch) }
        receiving.withLock { $0.counters.forged &+= 1 }
        return nil
    }

    /// Decrypts a datagram in place; `nil` if it isn't authentic.
    private func open(_ datagram: UnsafeMutableRawBufferPointer, _ openers: inout [PeerID: [UInt8: Opener]])
        -> ([UInt8], PeerID)?
    {
        guard datagram.count >= StatePort.headerBytes + DatagramKey.tagBytes, datagram[0] == StatePort.version else {
            receiving.withLock { $0.counters.malformed &+= 1 }
            return nil
        }
        let secret = datagram[1]
        let start = UInt32(bigEndian: datagram.loadUnaligned(fromByteOffset: 2, as: UInt32.self))
        let sender = PeerID(UInt64(bigEndian: datagram.loadUnaligned(fromByteOffset: 6, as: UInt64.self)))
        let counter = UInt64(bigEndian: datagram.loadUnaligned(fromByteOffset: 14, as: UInt64.self))
        // Check sender, start and secret first. So strangers can't make this node derive keys or decrypt.
        let isExpected = receiving.withLock { receiving in
            guard let peer = receiving.peers[sender], peer.epoch != 0,
                UInt32(truncatingIfNeeded: peer.epoch) == start, receiving.secrets[secret] != nil
            else {
                receiving.counters.strangers &+= 1
                return false
            }
            guard receiving.windows[sender]?.accepts(counter) ?? true else {
                receiving.counters.replayed &+= 1
                return false
            }
            return true
        }
        guard isExpected, let opener = opener(sender, secret, &openers) else { return nil }
        let bytes = opener.key.open(
            datagram, header: StatePort.headerBytes, counter: counter, additionalData: additionalData)
        return receiving.withLock { receiving in
            guard let bytes else {
                receiving.counters.forged &+= 1
                return nil
            }
            // The replay window must belong to the start for which the key was derived: the peer may have restarted meanwhile.
            guard receiving.peers[sender]?.epoch == opener.epoch,
                receiving.windows[sender, default: ReplayWindow()].take(counter)
            else {
                receiving.counters.replayed &+= 1
                return nil
            }
            receiving.counters.received &+= 1
            return (Array(bytes), sender)
        }
    }

    private func opener(_ sender: PeerID, _ number: UInt8, _ openers: inout [PeerID: [UInt8: Opener]]) -> Opener? {
        if let known = openers[sender]?[number] { return known }
        let (secret, epoch) = receiving.withLock { ($0.secrets[number], $0.peers[sender]?.epoch ?? 0) }
        guard let secret, let key = try? DatagramKey(secret: secret, info: info(sender, epoch), seals: false) else {
            return nil
        }
        let opener = Opener(key, epoch)
        openers[sender, default: [:]][number] = opener
        return opener
    }
}
