// SPDX-License-Identifier: Apache-2.0
import CLinux
import Encryption
import Glibc
import Linux
import Netlink
import Synchronization
import Wire

/// A worker's means to send by one encrypted tunnel.
final class SealedRoute {
    let sealer: PacketSealer
    private let isIPv6: Bool
    private let local: [UInt8]
    private let remote: [UInt8]
    private let port: UInt16

    init(_ key: SendingKey) {
        sealer = PacketSealer(key)
        isIPv6 = key.association.remote.family == .ipv6
        local = key.association.local.bytes
        remote = key.association.remote.bytes
        port = key.association.remotePort
    }

    /// Both return the length of what they wrote.
    func writeDestination(to name: UnsafeMutableRawPointer) -> UInt32 { cl_socket_address(name, isIPv6, remote, port) }

    func writeControl(to control: UnsafeMutableRawPointer, tos: UInt8, priority: UInt32) -> Int {
        cl_put_header_from(control, isIPv6, local, tos, priority)
    }
}

/// The userspace engine's keys. All workers send. The first one receives, so that it alone has the replay windows.
extension UserspaceDatapath: EncryptingDatapath, KeyTable {
    package var keys: any KeyTable { self }
    package var receivingCipher: Cipher { .aes }

    static func encryptedSocket(port: UInt16) throws(EncryptionObstacle) -> Int32 {
        let result = cl_esp_socket(port, Int32(UserspaceLimits.socketBuffer))
        if result < 0 { throw .port(port, SystemError(result, "open UDP port \(port) for ESP")) }
        return result
    }

    package func tryEncryption(port: UInt16, families: Set<AddressFamily>) throws(EncryptionObstacle) {
        if number(of: .esp(port: port)) == nil { close(try Self.encryptedSocket(port: port)) }
    }

    package func install(_ association: SecurityAssociation) throws {
        try install(HandedKey(association, installed: monotonicNanoseconds()))
    }

    private func install(_ key: HandedKey) throws {
        if key.association.id.isSending { return send(by: SendingKey(key), in: key.association.id.tunnel) }
        guard perform(on: workers[0], { $0.receiver.opener.add(key) }) else {
            throw SystemError(EEXIST, "install a key")
        }
    }

    package func remove(_ id: KeyID) {
        if id.isSending { return send(by: nil, in: id.tunnel) }
        perform(on: workers[0]) { $0.receiver.opener.remove(spi: id.spi) }
    }

    private func send(by key: SendingKey?, in tunnel: InnerAddresses) {
        for worker in workers {
            perform(on: worker) { worker in
                // Queued packets point to their route.
                worker.flush()
                worker.sealedRoutes[tunnel] = key.map(SealedRoute.init)
            }
        }
    }

    package func installedKeys() -> [InstalledKey] {
        let keys = allKeys
        let now = monotonicNanoseconds()
        return keys.map {
            InstalledKey($0.association.id, isUsed: $0.nextSequence > 1, age: now - min(now, $0.installed))
        }
    }

    /// Its sequence numbers are final only after the threads have ended.
    var allKeys: [HandedKey] {
        perform(on: workers[0]) { $0.receiver.opener.state + $0.sealedRoutes.values.map(\.sealer.key.state) }
    }

    /// Goes on with the keys of a stand-in that has ended, see ``StandIn/Hold/release()``.
    package func inherit(_ legacy: [UInt8]) throws {
        if legacy.isEmpty { return }
        for key in try HandedKey.decode(legacy) { try install(key) }
    }
}
