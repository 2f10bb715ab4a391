// SPDX-License-Identifier: Apache-2.0

/// Timing and limits of replication. Times are nanoseconds.
package struct ReplicatorOptions: Sendable {
    private static let millisecond: UInt64 = 1_000_000

    /// Delay before new entries are flushed to all peers, so that they share datagrams.
    package var gather = 1 * millisecond
    /// Maximum number of entries in a datagram. Rows take at most 100 bytes, except for routes with several gateways.
    package var entriesPerDatagram = 12
    /// Maximum delay of an acknowledgement.
    package var acknowledge = 2 * millisecond
    /// Delay before the sender announces its last number again if it wasn't acknowledged. The delay triples each time, up to
    /// ``idle``.
    package var beacon = 3 * millisecond
    /// Interval between heads frames on an idle channel.
    package var idle = 1000 * millisecond
    /// Delay before a missing number is requested, because packet threads send in parallel and datagrams may be reordered.
    package var reorder = 1 * millisecond
    /// Delay before the request is repeated. It doubles each time.
    package var askAgain = 4 * millisecond
    /// Number of requests before tables are compared instead.
    package var asks = 7
    /// Time without datagrams after which a peer is silent. It then gets only heads frames.
    package var silence = 3000 * millisecond
    /// Maximum number of entries in the log; a power of two.
    package var entries = 1 << 18
    /// Maximum number of unacknowledged datagrams to a peer.
    package var unacknowledged = 1 << 15
    /// Maximum number of datagrams to a peer in one flush. So a peer that fell behind catches up in steps.
    package var datagramsPerFlush = 64

    /// Number of other nodes up to which the times apply as given. With more nodes, flushes and acknowledgements are delayed
    /// longer. Otherwise datagrams per second would grow with the square of the number of nodes.
    package var peersAtPace = 32

    package init() {}

    /// Options adjusted to the number of other nodes.
    func paced(for peers: Int) -> ReplicatorOptions {
        let times = UInt64(max(1, (peers + peersAtPace - 1) / peersAtPace))
        var paced = self
        paced.gather *= times
        paced.acknowledge *= times
        paced.beacon = min(beacon * times, idle)
        return paced
    }
}
