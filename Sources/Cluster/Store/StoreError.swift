// SPDX-License-Identifier: Apache-2.0
import SQLite
import Wire

/// An error of a store. Retry only if it ``isUnwritable``: a disk that failed otherwise can't vouch for acknowledged data.
package enum StoreError: ExplainedError, Sendable, Equatable {
    /// SQLite, or the disk under it, failed.
    case disk(SQLiteError)
    /// The log of a member is missing or empty.
    case lost(String)
    /// The log belongs to another member: path and owner.
    case foreign(String, String)
    /// The state doesn't match the log.
    case mismatch(String)
    /// Another process uses the file.
    case inUse(String)
    /// Another version wrote the file, in a format that this one doesn't know.
    case version(String, found: Int64, known: Int64)
    /// An entry is missing or damaged.
    case corrupt(String, index: UInt64, reason: String)
    /// A later version wrote an entry of this kind.
    case unknownKind(UInt8)
    /// Bytes that can't be decoded.
    case malformed(String)
    /// The state of the only voter is lost, and its log no longer begins at the first entry: the path.
    case lostState(String)

    /// See ``SQLiteError/isUnwritable``.
    var isUnwritable: Bool {
        guard case .disk(let error) = self else { return false }
        return error.isUnwritable
    }

    /// Whether the contents of a file are gone for good.
    var isDamage: Bool {
        switch self {
        case .disk(let error): error.isCorrupt
        case .lost, .corrupt: true
        default: false
        }
    }

    package var explanation: Explanation {
        switch self {
        case .disk(let error): Explanation(error.isUnwritable || error.isCorrupt ? error.summary : "\(error)")
        case .lostState(let path):
            Explanation(
                "\(path) is damaged or gone, the log has only the latest changes, and there is no other voter",
                "selvage cluster snapshot restore FILE in an empty directory; or selvage cluster recover on another node"
            )
        case .lost(let path):
            Explanation(
                "\(path) is gone or empty: this member has lost its log, and with it its votes",
                "remove the member (selvage cluster remove), wipe its directory and let it join as a new node")
        case .foreign(let path, let owner):
            Explanation("\(path) is the log of \(owner)", "give each node a directory of its own")
        case .mismatch(let reason): Explanation(reason, "remove this member, wipe its directory and let it join again")
        case .inUse(let path):
            Explanation("\(path) is in use: another node runs on this directory, or a program has it locked")
        case .version(let path, let found, let known):
            Explanation(
                "\(path) has format \(found), but this version supports \(known): run the version that wrote it")
        case .corrupt(let path, let index, let reason):
            Explanation(
                "entry \(index) can't be used: \(reason)",
                "the disk or the file is damaged; remove this member, wipe its directory and let it join again",
                about: path)
        case .unknownKind(let kind):
            Explanation("an entry of kind \(kind) was written by a later version: upgrade this node")
        case .malformed(let what): Explanation("malformed \(what)")
        }
    }
}
