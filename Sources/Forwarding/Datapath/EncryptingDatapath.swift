// SPDX-License-Identifier: Apache-2.0
import Encryption
import Wire

/// The part of a datapath that serves ``PortSpecification/esp(port:)``.
package protocol EncryptingDatapath: Datapath {
    var keys: any KeyTable { get }

    /// Tries whether this host can encrypt, and leaves nothing behind. Blocks.
    func tryEncryption(port: UInt16, families: Set<AddressFamily>) throws(EncryptionObstacle)
}

/// The reason why a host can't switch its encryption.
package struct EncryptionObstacle: Error, Codable, Sendable, CustomStringConvertible {
    package var reason: String
    package var remedy: String

    package var description: String { "\(reason): \(remedy)" }

    package static let translation = Self(
        reason: "has tunnels through NAT, which require encryption",
        remedy: "keep encrypt: true, or remove the hosts behind NAT")

    static func port(_ port: UInt16, _ error: any Error) -> Self {
        Self(
            reason: "can't encrypt: \(error)",
            remedy: "stop the program that uses the port; ss -ulpn sport \(port) shows it")
    }

    static func kernel(_ error: any Error) -> Self {
        Self(
            reason: "can't encrypt: \(error)",
            remedy: "check that /etc/modprobe.d allows xfrm_user, xfrm_interface, esp4, esp6 and chacha20poly1305, "
                + "or start its node with --datapath userspace")
    }
}
