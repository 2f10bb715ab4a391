// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Limits of a meter: a bucket of bits that fills at a constant rate.
public struct MeterSpecification: Sendable, Hashable {
    /// Rate, kbit/s, counted from the Ethernet header on; at least 1.
    package var kilobits: UInt32
    /// Size of the bucket, bytes: what may pass at once after a pause. At least ``shortestBurst``.
    package var burst: UInt32

    /// A packet still to be segmented counts as one. With a smaller bucket, the largest packets would never pass.
    package static let shortestBurst: UInt32 = 65_536 + 1024

    package init(kilobits: UInt32, burst: UInt32) {
        self.kilobits = max(1, kilobits)
        self.burst = max(burst, MeterSpecification.shortestBurst)
    }
}

/// A meter's bucket, which all packet threads share.
final class MeterBucket: Sendable {
    private struct State {
        var specification: MeterSpecification
        /// Contents, thousandths of a bit. A rate in kbit/s adds a whole number of them per microsecond, so nothing is rounded.
        var level: UInt64
        /// Time up to which the bucket was filled, monotonic nanoseconds.
        var last: UInt64 = 0
    }
    private let state: Mutex<State>

    init(_ specification: MeterSpecification) {
        state = Mutex(State(specification: specification, level: UInt64(specification.burst) * 8000))
    }

    /// Changes the limits. Keeps the contents, as far as they fit.
    func set(_ specification: MeterSpecification) {
        state.withLock { state in
            state.specification = specification
            state.level = min(state.level, UInt64(specification.burst) * 8000)
        }
    }

    /// Takes a packet's bits from the bucket. Returns false if there are too few: the packet must be dropped.
    ///
    /// - Parameter now: monotonic nanoseconds.
    func passes(bytes: Int, now: UInt64) -> Bool {
        state.withLock { state in
            let most = UInt64(state.specification.burst) * 8000
            let passed = now > state.last ? min((now - state.last) / 1000, 3_600_000_000) : 0
            state.level = min(most, state.level + passed * UInt64(state.specification.kilobits))
            // The rest of less than a microsecond counts at the next call.
            state.last = state.level == most ? max(state.last, now) : state.last + passed * 1000
            let cost = UInt64(bytes) * 8000
            guard state.level >= cost else { return false }
            state.level -= cost
            return true
        }
    }
}
