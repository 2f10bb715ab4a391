// SPDX-License-Identifier: Apache-2.0
import Encryption
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization
import Wire

/// The kernel engine's encryption: a ``TunnelEnclave``, and keys as IPsec states. Both outlive the node.
///
/// A state is written once. If another program removes it, it stays lost: written again, it would repeat its nonces.
final class KernelKeys: KeyTable {
    private struct Open {
        var enclave: TunnelEnclave
        let ipsec: IPsecNetlink
        /// Outbound states that no policy names, by SPI, with the time when that was first seen.
        var replaced: [UInt32: UInt64] = [:]
        /// Whether the inbound policy was seen in this run, and whether it has vanished since the last report.
        var hadPolicies = false
        var wasFlushed = false
    }
    private let open = Mutex<Open?>(nil)
    /// The last failure to start, and its time. An attempt changes links, and that news must not cause the next at once.
    private let failure = Mutex<(obstacle: EncryptionObstacle, time: UInt64)?>(nil)
    private static let retryPause: UInt64 = 500_000_000

    /// Time for which a replaced state stays, nanoseconds: other processors may still encrypt packets with it.
    private static let linger: UInt64 = 500_000_000

    // MARK: - The port

    /// Makes the interface for the datapath, or takes over that of an earlier run.
    func start(port: UInt16) throws(EncryptionObstacle) {
        if let last = failure.withLock({ $0 }), monotonicNanoseconds() < last.time + Self.retryPause {
            throw last.obstacle
        }
        do {
            try open.withLock { open in
                if open == nil {
                    let ipsec = try IPsecNetlink(interfaceID: TunnelEnclave.interfaceID)
                    var earlier = try TunnelEnclave.find()
                    if earlier?.port != port { try earlier.take()?.remove() }
                    open = Open(enclave: try earlier ?? .make(port: port), ipsec: ipsec)
                }
                try open?.enclave.addInterface()
            }
        } catch {
            let obstacle = error as? EncryptionObstacle ?? .kernel(error)
            failure.withLock { $0 = (obstacle, monotonicNanoseconds()) }
            throw obstacle
        }
    }

    /// Removes enclave, keys and policies, also those of an earlier run.
    func end() throws {
        try open.withLock { open in
            let enclave = try open.take()?.enclave ?? TunnelEnclave.find()
            try enclave?.remove()
            // Keys outlive a keeper that was killed. Asking a kernel that never had any would load its modules.
            guard enclave != nil || access("/sys/module/xfrm_interface", F_OK) == 0 else { return }
            let ipsec = try IPsecNetlink(interfaceID: TunnelEnclave.interfaceID)
            for state in try ipsec.states() { try ipsec.remove(state) }
            for policy in try ipsec.policies().keys { try ipsec.remove(policy) }
        }
    }

    /// - Parameter port: 0 tries the kernel alone.
    func tryOut(port: UInt16, families: Set<AddressFamily>) throws(EncryptionObstacle) {
        do {
            try open.withLock { open in
                if open == nil {
                    _ = try TunnelKeeper.sockets(port: port)
                    try TunnelEnclave.tryLink()
                }
                // No interface has this ID now, so the key lets no packet in.
                let ipsec = try IPsecNetlink(interfaceID: TunnelEnclave.trialID)
                let none = IPAddress(IPv4Address(bits: 0))
                for address in families.map({ IPAddress(high: 0, low: 0, family: $0) }) {
                    let state = IPsecNetlink.State(
                        spi: .random(in: KeyID.spis), isOutbound: false, outer: .init(from: address, to: address),
                        inner: .init(from: none, to: none))
                    // Peers may choose either.
                    for cipher in Cipher.allCases {
                        let key = (0..<KeyMaterial.length).map { _ in UInt8.random(in: 0...255) }
                        try ipsec.add(state, algorithm: cipher.kernelName, key: key, ports: (port, port))
                        try ipsec.remove(state)
                    }
                }
            }
        } catch { throw error as? EncryptionObstacle ?? .kernel(error) }
    }

    /// Starts the keeper again if it has ended, and reports what other programs did.
    func repair() -> HostReport? {
        open.withLock { open in
            if DroppedErrors.attempt("can't receive ESP packets", { try open?.enclave.reviveKeeper() }) == true {
                return HostReport(
                    .ipsec, "another program stopped sel-keeper, which encrypted tunnels need: it was restarted")
            }
            guard open?.wasFlushed == true else { return nil }
            open?.wasFlushed = false
            return HostReport(
                .ipsec, "another program removed the IPsec policies, which blocked tunnel traffic: they were restored")
        }
    }

    /// Adds the kernel's counts of dropped packets. They are those of all IPsec on this host.
    func count(into statistics: inout DatapathStatistics) {
        guard open.withLock({ $0 != nil }) else { return }
        for line in (Files.text(of: "/proc/thread-self/net/xfrm_stat") ?? "").split(separator: "\n") {
            let words = line.split(whereSeparator: \.isWhitespace)
            guard words.count == 2, words[0].hasPrefix("XfrmIn"), let count = UInt64(words[1]) else { continue }
            if words[0] == "XfrmInStateSeqError" {
                statistics.replayed += count
            } else {
                statistics.unauthentic += count
            }
        }
    }

    // MARK: - Keys

    var receivingCipher: Cipher { .forReceiving(by: Files.text(of: "/proc/crypto", limit: 1 << 20) ?? "") }

    func install(_ association: SecurityAssociation) throws {
        let id = association.id
        func ends(_ local: IPAddress, _ remote: IPAddress) -> IPsecNetlink.Ends {
            id.isSending ? .init(from: local, to: remote) : .init(from: remote, to: local)
        }
        let state = IPsecNetlink.State(
            spi: id.spi, isOutbound: id.isSending, outer: ends(association.local, association.remote),
            inner: ends(IPAddress(id.tunnel.local), IPAddress(id.tunnel.remote)))
        try open.withLock { open in
            guard let ipsec = open?.ipsec, let own = open?.enclave.port else {
                throw SystemError(ENODEV, "install a key without the port for encrypted tunnels")
            }
            let ports = id.isSending ? (own, association.remotePort) : (association.remotePort, own)
            do {
                try ipsec.add(
                    state, algorithm: association.material.cipher.kernelName, key: association.material.bytes,
                    ports: ports)
            } catch {
                throw EncryptionObstacle.kernel(error)
            }
            if id.isSending { try ipsec.send(by: state) }
        }
        // The key is in use by now, so the caller must not take it for refused.
        DroppedErrors.attempt("a new key may not work yet") { try installedKeys() }
    }

    func remove(_ id: KeyID) throws {
        try open.withLock { open in
            guard let ipsec = open?.ipsec else { return }
            // Replaced states go too, or one of them would take over.
            for state in try ipsec.states() {
                guard let found = state.id, found == id || id.isSending && found.isSending && found.tunnel == id.tunnel
                else { continue }
                try ipsec.remove(state)
            }
        }
    }

    /// Also makes policies and the enclave's addresses follow the states.
    func installedKeys() throws -> [InstalledKey] {
        try open.withLock { slot in
            guard var open = slot else { return [] }
            defer { slot = open }
            let states = try open.ipsec.states()
            let current = try Self.settlePolicies(states.filter(\.isOutbound), &open) + states.filter { !$0.isOutbound }
            let now = UInt64(clamping: time(nil))
            let keys = current.compactMap { state in
                let seconds = min(now - min(now, state.added), UInt64(Int32.max))
                return state.id.map { InstalledKey($0, isUsed: state.packets > 0, age: seconds * 1_000_000_000) }
            }
            try open.enclave.setAddresses(Set(keys.map { IPAddress($0.id.tunnel.local) }))
            return keys
        }
    }

    /// Returns the outbound states that are in use.
    private static func settlePolicies(_ outbound: [IPsecNetlink.State], _ open: inout Open) throws -> [IPsecNetlink
        .State]
    {
        var policies = try open.ipsec.policies()
        if policies.removeValue(forKey: .inbound) == nil {
            open.wasFlushed = open.hadPolicies
            try open.ipsec.acceptDecrypted()
        }
        open.hadPolicies = true
        let now = monotonicNanoseconds()
        let earlier = exchange(&open.replaced, with: [:])
        var inUse: [IPsecNetlink.State] = []
        for (inner, states) in Dictionary(grouping: outbound, by: \.inner) {
            let named = policies.removeValue(forKey: .outbound(inner))
            let current = states.first { $0.spi == named } ?? states.first { earlier[$0.spi] == nil } ?? states[0]
            if current.spi != named { try open.ipsec.send(by: current) }
            inUse.append(current)
            for state in states where state.spi != current.spi {
                let since = earlier[state.spi] ?? now
                if now < since + linger { open.replaced[state.spi] = since } else { try open.ipsec.remove(state) }
            }
        }
        for policy in policies.keys { try open.ipsec.remove(policy) }
        return inUse
    }
}

extension IPsecNetlink.State {
    fileprivate var id: KeyID? {
        guard let source = inner.source.v4, let destination = inner.destination.v4 else { return nil }
        let tunnel = InnerAddresses(local: source, remote: destination)
        return KeyID(isOutbound ? tunnel : tunnel.reversed, isSending: isOutbound, spi: spi)
    }
}

extension KernelDatapath: EncryptingDatapath {
    package var keys: any KeyTable { encryption }

    /// Throws unless the kernel can encrypt, or still does so for an earlier run. This needs no datapath.
    package static func requireEncryption(in families: Set<AddressFamily>) throws(EncryptionObstacle) {
        if families.isEmpty || interfaceExists(TunnelEnclave.interface) || !isAvailable { return }
        try KernelKeys().tryOut(port: 0, families: families)
    }

    package func tryEncryption(port: UInt16, families: Set<AddressFamily>) throws(EncryptionObstacle) {
        try encryption.tryOut(port: port, families: families)
    }
}
