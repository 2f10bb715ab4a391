// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology
import Wire

/// Snapshots for clients, whose command may be of another version than the cluster.
extension SnapshotFile {
    /// The id of the token that holds the real snapshot. Real tokens have hexadecimal ids.
    private static let wrapperToken = "snapshot"
    /// The id of the token that holds the DHCP leases. Earlier versions ignore it.
    private static let leasesToken = "leases"
    /// The name of a wrapper's cluster. It is too long for a certificate, so old commands refuse to restore a wrapper.
    /// Their `inspect` prints it.
    private static let wrapperName =
        "(this snapshot needs Selvage 0.4.0 or later: inspect or restore it with a newer command)"
    /// An old `restore --cluster NAME` gets past the name, and adds a million to this index. No entry can follow the
    /// result, so its node fails to start, instead of leading an empty cluster.
    private static let wrapperIndex = UInt64.max - 1_000_000

    /// Encodes a state so that the commands of all versions save it.
    ///
    /// The commands of 0.2.0 and 0.3.0 decode every row before they save a file. So a state that they can't read is
    /// wrapped: it becomes a byte string in a small snapshot of the first format. Older states stay plain, because the
    /// previous version must be able to restore them.
    ///
    /// - Parameter leases: the node's encoded DHCP leases, which the replicated log doesn't have.
    package static func backup(of state: ClusterState, leases: [UInt8] = []) -> [UInt8] {
        guard state.format >= Transaction.callerFormat else { return encode(state) }
        var wrapper = ClusterState()
        wrapper.applied = LogPosition(term: 1, index: wrapperIndex)
        wrapper.cluster = ClusterRecord(id: state.cluster?.id ?? "", name: wrapperName)
        wrapper.topology.revision = state.topology.revision
        wrapper.tokens[wrapperToken] = JoinToken(id: wrapperToken, secretHash: encode(state), expires: 0, role: nil)
        if !leases.isEmpty {
            wrapper.tokens[leasesToken] = JoinToken(id: leasesToken, secretHash: leases, expires: 0, role: nil)
        }
        return encode(wrapper)
    }

    /// The leases in a ``backup(of:leases:)``.
    package static func leases(in bytes: [UInt8]) throws(StoreError) -> [UInt8] {
        let outer = try decodeRows(bytes).state
        return wrappedFile(in: outer) == nil ? [] : outer.tokens[leasesToken]?.secretHash ?? []
    }

    /// The snapshot inside a wrapper; `nil` if the state is a real one.
    static func wrappedFile(in state: ClusterState) -> [UInt8]? {
        state.nodes.isEmpty ? state.tokens[wrapperToken]?.secretHash : nil
    }

    /// The facts of a snapshot that a command reports when it saves one.
    package struct Outline: Sendable, Equatable, Encodable {
        /// Bytes of the file.
        package var size: Int
        /// The revision of the topology; `nil` if this version can't find it.
        package var revision: UInt64?
        /// `nil` if this version can't count them.
        package var rows: Int?
    }

    /// Checks that a snapshot of any version is complete and undamaged. It doesn't decode the rows, which may be newer
    /// than this program.
    package static func check(_ bytes: [UInt8]) throws(StoreError) -> Outline {
        var outline = Outline(size: bytes.count)
        if let outer = try? decodeRows(bytes), let wrapped = wrappedFile(in: outer.state) {
            let reader = try open(wrapped)
            try? count(reader, into: &outline)
            outline.revision = outer.summary.revision
        } else {
            let reader = try open(bytes)
            try? count(reader, into: &outline)
        }
        return outline
    }

    /// Reads the number of rows and the revision, as far as the layout is the known one.
    private static func count(_ reader: ByteReader, into outline: inout Outline) throws(MalformedBytes) {
        var reader = reader
        guard try reader.number(UInt8.self) == format else { return }
        // Term and index, members, cluster.
        _ = try reader.raw(16)
        _ = try reader.data()
        _ = try reader.text()
        let rows = try reader.count()
        outline.rows = rows
        var counters = ClusterState()
        for _ in 0..<rows {
            let code: UInt8 = try reader.number()
            let row = try reader.data()
            guard code == RowKey.counters.code else { continue }
            try counters.take(code: code, row)
        }
        outline.revision = counters.topology.revision
    }
}
