// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Settings for a machine's first boot, which it reads at ``address``.
package struct Metadata: Sendable, Equatable {
    package var hostname: String?
    package var sshKeys: [String] = []
    package var userData: String?

    package static let address = IPAddress(IPv4Address(bits: 0xa9fe_a9fe))
    package static let port: UInt16 = 80

    package var isEmpty: Bool { hostname == nil && sshKeys.isEmpty && userData == nil }
    var bytes: Int { sshKeys.reduce(userData?.utf8.count ?? 0) { $0 + $1.utf8.count } }

    static let hidden = "# hidden"
    static let keys = Form<[String]>.list(key).refusing("has more than 16 keys", "remove some") { $0.items.count > 16 }
    static let text = Form<String>.string.showing("text of up to 16 KiB")
        .refusing("is longer than 16 KiB", "use #include to fetch the rest") { $0.text?.utf8.count ?? 0 > 16_384 }

    /// A key from a file or a block of YAML ends with a line break.
    private static let key = Form<String>.described("a line of authorized_keys") { text in
        let lines = text.split(whereSeparator: \.isNewline)
        return lines.count == 1 && text.utf8.count <= 3000 && text.contains(" ") ? String(lines[0]) : nil
    }
    .refusing("has a private key", "use the line of its .pub file") { $0.text?.hasPrefix("-----BEGIN") == true }

    /// The line of ``userData`` in plans, which doesn't show it.
    var planned: [(label: String, text: String)] {
        userData.map { [("userData", Self.summary(ofSecret: $0))] } ?? []
    }

    /// Tells two versions of a secret text apart, without showing them.
    static func summary(ofSecret text: String) -> String {
        text == hidden ? "(hidden)" : "\(text.utf8.count) bytes, no. \(stableHash(text) % 4096)"
    }
}

extension Topology {
    /// The metadata of a port's machine: the keys of port and bridge, and the port's user data before the bridge's.
    package func metadata(of port: Port) -> Metadata {
        let shared = bridges[port.path.device]?.metadata ?? Metadata()
        let own = port.metadata
        return Metadata(
            hostname: own.hostname ?? port.path.name,
            sshKeys: own.sshKeys + shared.sshKeys.filter { !own.sshKeys.contains($0) },
            userData: own.userData ?? shared.userData)
    }
}
