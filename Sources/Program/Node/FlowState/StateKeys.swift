// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Founding
import Linux
import Store
import Synchronization
import TLS

/// The secrets that encrypt replicated flow state, kept in a file of the node. The log contains only their fingerprints, and which one
/// is active. Nodes send each other the secrets over TLS.
///
/// A secret is used as soon as it arrives, even if the disk is full or hangs. Only ``save()`` touches the disk.
final class StateKeys: Sendable {
    private struct Secrets {
        /// By fingerprint.
        var known: [String: [UInt8]] = [:]
        /// Uptime at which secrets arrived. Recent ones are never deleted, because the log may not name them yet.
        var arrivals: [String: Int64] = [:]
        /// Counts the changes of `known`.
        var version = 0
        /// The version that the file has.
        var saved = 0
    }
    private let secrets: Mutex<Secrets>
    /// The path. Its lock is held from reading the secrets until they are written, so older ones never replace newer ones.
    private let file: Mutex<String>
    private static let recentSeconds: Int64 = 600

    init(_ directory: NodeDirectory) throws {
        var known: [String: [UInt8]] = [:]
        if let contents = try Files.read(directory.stateKeysFile) {
            for line in String(decoding: contents, as: UTF8.self).split(separator: "\n") {
                guard let secret = bytes(hexadecimal: String(line)), secret.count == 32 else { continue }
                known[StateKeys.fingerprint(secret)] = secret
            }
        }
        secrets = Mutex(Secrets(known: known))
        file = Mutex(directory.stateKeysFile)
    }

    static func fingerprint(_ secret: [UInt8]) -> String { hexadecimal(Cryptography.sha256(secret)) }

    subscript(_ fingerprint: String) -> [UInt8]? { secrets.withLock { $0.known[fingerprint] } }

    var fingerprints: Set<String> { secrets.withLock { Set($0.known.keys) } }

    var isSaved: Bool { secrets.withLock { $0.saved == $0.version } }

    /// Makes a secret. Returns its fingerprint.
    func make() -> String {
        let secret = Cryptography.random(32)
        keep(secret)
        return StateKeys.fingerprint(secret)
    }

    func keep(_ secret: [UInt8]) {
        let fingerprint = StateKeys.fingerprint(secret)
        secrets.withLock { secrets in
            secrets.known[fingerprint] = secret
            secrets.arrivals[fingerprint] = ClusterClock.uptime
            secrets.version += 1
        }
    }

    /// Deletes all other secrets, except recent ones.
    func forget(except fingerprints: Set<String>) {
        let now = ClusterClock.uptime
        secrets.withLock { secrets in
            secrets.arrivals = secrets.arrivals.filter { now - $0.value < StateKeys.recentSeconds }
            let wanted = fingerprints.union(secrets.arrivals.keys)
            let kept = secrets.known.filter { wanted.contains($0.key) }
            guard kept.count != secrets.known.count else { return }
            secrets.known = kept
            secrets.version += 1
        }
    }

    /// Writes the file. Blocks.
    func save() throws {
        try file.withLock { path in
            let current = secrets.withLock { $0 }
            let text = current.known.sorted { $0.key < $1.key }.map { hexadecimal($0.value) + "\n" }.joined()
            try Files.replace(path, Array(text.utf8))
            secrets.withLock { $0.saved = current.version }
        }
    }
}
