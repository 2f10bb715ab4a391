// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Synchronization

/// Outgoing and incoming snapshots, on a thread of their own. They stay in memory, so a full disk stops no transfer.
final class SnapshotTransfers: Sendable {
    private let thread: SerialThread
    private let outgoing = Mutex<(info: SnapshotInfo, bytes: [UInt8])?>(nil)
    private let incoming = Mutex<[UInt8]>([])

    init() throws(SystemError) { thread = try SerialThread("sel-snapshot") }

    /// Makes a snapshot of a state. Reuses the last one if the log still has the entries after it.
    func open(_ state: ClusterState, first: LogIndex, done: @escaping @Sendable (SnapshotInfo) -> Void) {
        thread.add { [self] in
            if let info = outgoing.withLock({ $0?.info }), info.position.index + 1 >= first { return done(info) }
            let bytes = SnapshotFile.encode(state)
            let info = SnapshotInfo(position: state.applied, members: state.members)
            outgoing.withLock { $0 = (info, bytes) }
            done(info)
        }
    }

    /// Reads a chunk; `nil` if the snapshot no longer exists.
    func read(
        _ position: LogPosition, offset: UInt64, limit: Int,
        done: @escaping @Sendable ((data: [UInt8], isLast: Bool)?) -> Void
    ) {
        thread.add { [self] in
            guard let (info, bytes) = outgoing.withLock({ $0 }), info.position == position, offset <= bytes.count else {
                return done(nil)
            }
            let end = min(Int(offset) + limit, bytes.count)
            done((Array(bytes[Int(offset)..<end]), end == bytes.count))
        }
    }

    /// Frees the outgoing snapshot.
    func close() { thread.add { [self] in outgoing.withLock { $0 = nil } } }

    /// Keeps a received chunk. Chunks come in order, and offset 0 begins another snapshot.
    func store(_ data: [UInt8], offset: UInt64) {
        thread.add { [self] in
            incoming.withLock { bytes in
                if offset == 0 { bytes = [] }
                // The checksum refuses a snapshot that is cut off here.
                if bytes.count + data.count <= StoreLimits.snapshotBytes { bytes += data }
            }
        }
    }

    /// Decodes the received snapshot and frees its bytes.
    func finish(_ info: SnapshotInfo, done: @escaping @Sendable (Result<ClusterState, StoreError>) -> Void) {
        thread.add { [self] in
            do throws(StoreError) {
                let (state, summary) = try SnapshotFile.decode(incoming.withLock { exchange(&$0, with: []) })
                guard summary.info.position == info.position else {
                    throw StoreError.malformed("snapshot: it isn't the one that was announced")
                }
                done(.success(state))
            } catch { done(.failure(error)) }
        }
    }

    func stop() { thread.finish() }
}
