// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import TLS
import Topology
import Wire

/// A file with a whole state, for members that lag and for backups. Layout: a head with version, position, members and cluster;
/// the rows; SHA-256 over everything before it.
package enum SnapshotFile {
    package static let magic = Array("SELVSNAP".utf8)
    static let format: UInt8 = 1
    private static let sumLength = 32

    /// The description of a snapshot file.
    package struct Summary: Sendable {
        /// The last entry in the snapshot, and the members as of it.
        package var info: SnapshotInfo
        /// The id of the cluster.
        package var cluster: String
        package var rows: Int
        /// Bytes of the file.
        package var size: Int
        /// SHA-256 of the file's content, hexadecimal.
        package var hash: String
        package var digest: StateDigest
        /// The revision of the topology.
        package var revision: UInt64
    }

    package static func encode(_ state: ClusterState) -> [UInt8] {
        var out = ByteWriter()
        out.raw(magic)
        out.number(format)
        out.number(state.applied.term)
        out.number(state.applied.index)
        out.data(EntryCodec.encode(state.members))
        out.text(state.cluster?.id ?? "")
        let rows = state.rowKeys.compactMap { key in state.row(key).map { (key.code, $0) } }
        out.count(rows.count)
        for (code, bytes) in rows {
            out.number(code)
            out.data(bytes)
        }
        return out.bytes + Cryptography.sha256(out.bytes)
    }

    /// Verifies the first bytes and the checksum, which all versions have. Returns a reader of the bytes between them.
    static func open(_ bytes: [UInt8]) throws(StoreError) -> ByteReader {
        guard bytes.count > magic.count + sumLength, bytes.starts(with: magic) else {
            throw .malformed("snapshot: this isn't a Selvage snapshot")
        }
        let end = bytes.count - sumLength
        let sum = Array(bytes[end...])
        let content = Array(bytes[..<end])
        guard Cryptography.sha256(content) == sum else {
            throw .malformed("snapshot: its checksum is wrong; the file is truncated or damaged")
        }
        return ByteReader(content, from: magic.count)
    }

    /// Decodes a state and verifies its checksum. The file may be a ``backup(of:leases:)``.
    package static func decode(_ bytes: [UInt8]) throws(StoreError) -> (state: ClusterState, summary: Summary) {
        let outer = try decodeRows(bytes)
        guard let wrapped = wrappedFile(in: outer.state) else { return outer }
        var inner = try decodeRows(wrapped)
        inner.summary.size = outer.summary.size
        inner.summary.hash = outer.summary.hash
        return inner
    }

    /// Decodes a file as all versions do.
    static func decodeRows(_ bytes: [UInt8]) throws(StoreError) -> (state: ClusterState, summary: Summary) {
        var reader = try open(bytes)
        let sum = Array(bytes.suffix(sumLength))
        var state = ClusterState()
        do throws(MalformedBytes) {
            let found: UInt8 = try reader.number()
            guard found == format else { throw MalformedBytes("format \(found), which a later version wrote") }
            let position = LogPosition(term: try reader.number(), index: try reader.number())
            let members: Members
            do { members = try EntryCodec.decodeMembers(try reader.data()) } catch {
                throw MalformedBytes("\(error)")
            }
            let cluster = try reader.text()
            let count = try reader.count()
            for _ in 0..<count { try state.take(code: try reader.number(), try reader.data()) }
            try reader.finish()
            guard state.applied == position, state.members == members else {
                throw MalformedBytes("its header doesn't match its rows")
            }
            return (
                state,
                Summary(
                    info: SnapshotInfo(position: position, members: members), cluster: cluster, rows: count,
                    size: bytes.count, hash: hexadecimal(sum), digest: state.digest, revision: state.topology.revision)
            )
        } catch { throw .malformed("snapshot: \(error)") }
    }

    package static func read(_ path: String) throws -> (state: ClusterState, summary: Summary) {
        guard let bytes = try Files.read(path, limit: StoreLimits.snapshotBytes) else {
            throw SystemError(2, "read \(path)")
        }
        return try decode(bytes)
    }
}
