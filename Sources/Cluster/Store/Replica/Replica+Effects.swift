// SPDX-License-Identifier: Apache-2.0
import Consensus
import Log
import NIOCore
import Synchronization

/// Carries out the effects of ``Raft``.
extension Replica {
    func perform(_ effect: Effect) {
        switch effect {
        case .write(let write): perform(write)
        case .send(let message): send(message)
        case .apply(let entries): committed += entries
        case .accepted(let number, _): accepted(number)
        case .refused(let number, let refusal): refused(number, refusal)
        case .readable(let number, let index): isReadable(number, index)
        case .transferred(let number): transfers.removeValue(forKey: number)?.succeed()
        case .changed(let status): changed(status)
        case .openSnapshot(let peer):
            let first = raft.base.position.index + 1
            stateApplier.read { [self] state in
                snapshots.open(state, first: first) { [self] info in
                    loop.execute { [self] in step(.opened(info, to: peer)) }
                }
            }
        case .readChunk(let peer, let position, let offset, let limit):
            snapshots.read(position, offset: offset, limit: limit) { [self] piece in
                loop.execute { [self] in
                    if let piece {
                        step(.chunk(to: peer, position, offset: offset, data: piece.data, isLast: piece.isLast))
                    } else {
                        step(.closed(to: peer))
                    }
                }
            }
        case .closeSnapshot: if !raft.isSendingSnapshots { snapshots.close() }
        case .storeChunk(_, let offset, let data): snapshots.store(data, offset: offset)
        case .install(let info): install(info)
        case .discard(let info):
            logWriter.discard(info) { [self] error in if let error { halt(error) } }
        case .stop(let reason): stopped(reason)
        }
    }

    private func perform(_ write: Write) {
        // The log's thread may take this processor at once, and other members have the longer way.
        transport.flush()
        logWriter.write(write) { [self] error in
            if let error { return halt(error) }
            loop.execute { [self] in
                step(.written(write.number))
                proposeAfterRound()
            }
        }
    }

    /// A leader announces urgent commits by heartbeats. The same answer again within a tick would tell it nothing.
    private func send(_ message: Message) {
        if case .heartbeatAnswer = message.body {
            let now = NIODeadline.now()
            if let last = lastHeartbeatAnswer, last.message == message, now - last.sent < TickClock.tick { return }
            lastHeartbeatAnswer = (message, now)
        }
        transport.send(message)
    }

    private func install(_ info: SnapshotInfo) {
        snapshots.finish(info) { [self] result in
            switch result {
            case .failure(let error):
                halt(
                    "\(error)", remedy: "upgrade this node if the leader is newer; otherwise systemctl restart selvage")
            case .success(let state): install(state, info)
            }
        }
    }

    /// Installs a snapshot: first the state, durably, then the log. After a crash between the two, ``StoredFiles`` repairs the log
    /// at the next start.
    func install(_ state: ClusterState, _ info: SnapshotInfo) {
        stateApplier.install(state) { [self] error in
            if let error { return halt(error) }
            logWriter.install(info) { [self] error in
                if let error { return halt(error) }
                log.debug("snapshot installed", metadata: ["index": "\(info.position.index)"])
                notify(.all)
                loop.execute { [self] in
                    step(.installed(info))
                    follow(state)
                    answerBarriers(info.position.index)
                }
            }
        }
    }
}
