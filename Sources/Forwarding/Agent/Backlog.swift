// SPDX-License-Identifier: Apache-2.0
import Datapath
import DequeModule
import Linux

/// A packet thread's work that grows with the number of flows or connections. It runs in short slices, between which the
/// thread forwards packets and sends BFD. Times are monotonic nanoseconds.
struct Backlog {
    /// One walk over all flows: it reads their counters and removes the idle ones.
    struct Sweep {
        var cursor: Int32 = 0
        let started: UInt64
        var busy: UInt64 = 0
        /// Answered at the end.
        let requests: [PacketThread.Message]
        /// `nil` unless a request lists the flows.
        var reports: [FlowReport]?
    }

    /// Why a flow is invalid. Each cause has a queue, so that a failover doesn't wait behind a large change.
    enum Cause { case topology, state }

    struct ByCause<Value> {
        private var topology: Value
        private var state: Value

        init(_ value: Value) { (topology, state) = (value, value) }

        subscript(_ cause: Cause) -> Value {
            get { cause == .topology ? topology : state }
            _modify { if cause == .topology { yield &topology } else { yield &state } }
        }
    }

    /// Flows to re-evaluate, each at most once. They forward as before until their turn.
    var invalid = ByCause(Deque<FlowID>())
    /// The number of flows that have left the queue for topology changes.
    private var revalidated = 0
    private var waiters: Deque<(position: Int, reply: BlockingPromise<Bool>)> = []
    /// Flows of an earlier run that are still to be re-evaluated.
    var inherited: (flows: ArraySlice<InheritedFlow>, use: InheritedUse)?

    var announcements: Deque<ContainerAnnouncement> = []

    var sweep: Sweep?
    /// Requests for the next sweep. Each has a thread that waits for it, which bounds them.
    var requests: [PacketThread.Message] = []
    var nextSweep: UInt64 = 0
    /// The time from which a request for counters may start a sweep.
    var nextReading: UInt64 = 0

    /// The next step of the flow state's expiry; `nil` between two rounds.
    var expiryStep: Int?
    var nextExpiry: UInt64 = 0

    private(set) var sliceEnd: UInt64 = 0
    private var nextSlice: UInt64 = 0

    var isEmpty: Bool {
        invalid[.topology].isEmpty && invalid[.state].isEmpty && inherited == nil && sweep == nil && requests.isEmpty
            && expiryStep == nil
            && announcements.isEmpty
    }
    var nextWake: UInt64 { isEmpty ? .max : nextSlice }

    /// The slice is empty if it is still the packets' turn.
    mutating func beginSlice(now: UInt64) { sliceEnd = now >= nextSlice ? now + AgentLimits.sliceNanoseconds : 0 }

    mutating func endSlice(now: UInt64) {
        if sliceEnd > 0, !isEmpty { nextSlice = now + AgentLimits.sliceNanoseconds }
        while inherited == nil, let waiter = waiters.first, waiter.position <= revalidated {
            waiters.removeFirst().reply.put(true)
        }
    }

    /// Replies once the flows that are invalid now have been re-evaluated.
    mutating func notifyWhenValid(_ reply: BlockingPromise<Bool>) {
        waiters.append((revalidated + invalid[.topology].count, reply))
    }

    mutating func removeInvalid(_ count: Int, for cause: Cause) {
        if cause == .topology { revalidated += count }
        if count == invalid[cause].count { invalid[cause] = [] } else { invalid[cause].removeFirst(count) }
    }
}
