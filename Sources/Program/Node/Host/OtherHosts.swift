// SPDX-License-Identifier: Apache-2.0
import Consensus
import Fields
import Founding
import HostSide
import Linux
import Machines
import Store
import Synchronization
import Topology
import Wire

/// The addresses and published ports of the other hosts, which ways out depend on. A host whose node is stopped still has its
/// services, so addresses are kept on disk.
final class OtherHosts: Sendable {
    private let replica: Replica
    private let rpc: PeerClient
    private let file: String
    private let fileThread: SerialThread
    /// By name; `nil` until all nodes were asked once.
    private let known: Mutex<[String: Exposure]?>

    init(replica: Replica, rpc: PeerClient, file: String, fileThread: SerialThread) {
        (self.replica, self.rpc, self.file, self.fileThread) = (replica, rpc, file, fileThread)
        let text = Files.text(of: file, limit: 4 << 20)
        known = Mutex(
            text.flatMap { text in
                DroppedErrors.attempt("can't load the saved addresses of other hosts") {
                    try Value(json: Array(text.utf8)).members.reduce(into: [:]) {
                        $0[$1.key] = try Exposure(checking: $1.value, as: $1.key)
                    }
                }
            })
    }

    /// Whether ways out may open.
    var areKnown: Bool { known.withLock { $0 != nil } }

    var addresses: [String: Set<IPAddress>] { known.withLock { $0?.mapValues(\.addresses) ?? [:] } }

    var all: [Exposure] {
        let known = known.withLock { $0 } ?? [:]
        return replica.state.nodes.values.sorted { $0.name < $1.name }.map { node in
            var exposure = known[node.name] ?? .blank
            if let address = splitAddress(node.peerAddress).flatMap({ IPAddress($0.host) }) {
                exposure.addresses.insert(address)
            }
            return exposure
        }
    }

    func ask() async {
        let nodes = replica.state.nodes
        let answers = await rpc.callAll(nodes.keys, PeerCalls.exposure, ())
        let before = known.withLock { $0 }
        var now: [String: Exposure] = [:]
        for node in nodes.values { now[node.name] = answers[node.id] ?? before?[node.name] }
        known.withLock { $0 = now }
        if now == before { return }
        let bytes = Value(.object(now.map { Value.Member($0.key, $0.value.value(.api)) })).json
        let effect: StaticString = "can't save the addresses of other hosts"
        DroppedErrors.attempt(effect) {
            try fileThread.offer { [file] in DroppedErrors.attempt(effect) { try Files.replace(file, bytes) } }
        }
    }
}
