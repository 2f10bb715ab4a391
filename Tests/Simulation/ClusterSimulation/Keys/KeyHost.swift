// SPDX-License-Identifier: Apache-2.0
import Encryption
import Wire

/// A host in a ``KeyWorld``: its node's exchange, and an engine whose keys outlive the node.
final class KeyHost {
    struct Key {
        /// Stands for the key's bytes. Later keys have higher ones.
        var secret: Int
        var installed: UInt64
        /// Packets sent or accepted.
        var packets = 0
    }

    let node: UInt64
    let address: IPv4Address
    /// `nil` while the node doesn't run.
    var exchange: KeyExchange?
    /// Counts the node's starts.
    var run = 0
    /// The latest secret that was drawn anywhere before this run.
    var secretAtStart = 0
    var keys: [KeyID: Key] = [:]
    /// The other hosts by address, as far as this one has learned of removals.
    var members: [IPv4Address: UInt64] = [:]
    /// Arrival of the latest authentic packet from each node.
    var heard: [UInt64: UInt64] = [:]
    var isRemoved = false

    init(node: UInt64, address: IPv4Address) {
        self.node = node
        self.address = address
    }

    func sendingKey(to remote: IPv4Address) -> KeyID? { keys.keys.first { $0.isSending && $0.tunnel.remote == remote } }

    func install(_ id: KeyID, secret: Int, now: UInt64) {
        if id.isSending, let old = sendingKey(to: id.tunnel.remote) { keys[old] = nil }
        keys[id] = Key(secret: secret, installed: now)
    }

    func installedKeys(now: UInt64) -> [InstalledKey] {
        keys.map { InstalledKey($0, isUsed: $1.packets > 0, age: now - $1.installed) }
    }
}
