// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Topology
import Wire

/// State of a routing daemon, for operators.
package struct DaemonStatus: Sendable {
    package var isRunning = false
    /// Number of unexpected ends since this process started.
    package var failures = 0
    package var problem: String?
    /// Number of learned destinations; `nil` if the node doesn't read the daemon's routes.
    package var routes: Int?
    package var announced: [Prefix] = []
    /// Why prefixes aren't announced, or only as a last resort.
    package var withheld: String?
    package var peers: [PeerStatus] = []
}

extension DaemonStatus {
    /// Status of a daemon that couldn't be set up.
    package init(failure: String) { self.init(problem: failure) }
}

/// The thread that runs a daemon, and all that it shares with other threads: they give orders, and it publishes a status.
final class DaemonThread<Orders: Sendable & Equatable>: Sendable {
    private struct Shared {
        var orders: Orders
        var isClosed = false
        var status = DaemonStatus()
        var since = SteadyTimes()
    }
    private let shared: Mutex<Shared>
    private let ended = BlockingPromise<Bool>()
    private let logProblem: @Sendable (String) -> Void
    /// Woken by new orders and by ``close()``.
    let waker: Waker

    init(_ orders: Orders, logProblem: @escaping @Sendable (String) -> Void) throws {
        shared = Mutex(Shared(orders: orders))
        waker = try Waker()
        self.logProblem = logProblem
    }

    /// - Parameter body: must return once ``isClosed``.
    func start(_ name: String, _ body: @escaping @Sendable (DaemonThread) -> Void) throws {
        _ = try NamedThread(name) { [self] in
            body(self)
            ended.put(true)
        }
    }

    var orders: Orders { shared.withLock { $0.orders } }
    var problem: String? { shared.withLock { $0.status.problem } }
    var isClosed: Bool { shared.withLock { $0.isClosed } }

    /// Changes the orders, and wakes the thread if they differ.
    func order(_ change: @Sendable (inout Orders) -> Void) {
        shared.withLock { shared in
            let before = shared.orders
            change(&shared.orders)
            if shared.orders != before { waker.wake() }
        }
    }

    /// Asks the thread to end, and waits for that.
    func close() {
        shared.withLock { $0.isClosed = true }
        waker.wake()
        _ = ended.take()
    }

    /// Replaces the status, and logs its problem if that is new. It lists only peers with a problem that the daemon can't know of.
    func publish(_ status: DaemonStatus) {
        let isNew = shared.withLock { shared in
            defer { shared.status = status }
            return shared.status.problem != status.problem
        }
        if isNew, let problem = status.problem { logProblem(problem) }
    }

    /// The published status, with the sessions of `peers`.
    ///
    /// - Parameter query: asks a running daemon for the sessions, on the caller's thread.
    func status(of peers: [BGPPeer], query: () throws -> [PeerStatus]) -> DaemonStatus {
        var status = shared.withLock { $0.status }
        var sessions = peers.map { PeerStatus($0) }
        do { if status.isRunning { sessions = try query() } } catch {
            status.problem = status.problem ?? "the daemon is not responding: \(error)"
        }
        for peer in status.peers {
            if let at = sessions.firstIndex(where: { $0.address == peer.address }) {
                sessions[at].problem = peer.problem
            }
        }
        shared.withLock { $0.since.steady(&sessions) }
        status.peers = sessions
        return status
    }
}
