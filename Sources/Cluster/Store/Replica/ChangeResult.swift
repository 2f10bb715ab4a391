// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// The answer to a change.
struct ChangeResult: Sendable {
    var outcome: Outcome
    /// Whether nothing was done, because the cluster had forgotten the session. The change can be submitted again.
    var needsNewSession = false
}

/// Passes the first answer that any thread provides to one receiver.
final class AnswerSlot: Sendable {
    typealias Receiver = @Sendable (Result<ChangeResult, any Error>) -> Void

    private enum State {
        case empty
        case waiting(Receiver)
        case full(Result<ChangeResult, any Error>)
        case passed
    }
    private let state = Mutex(State.empty)

    /// Sets the receiver, which must not block. Must be called only once.
    private func whenAnswered(_ receiver: @escaping Receiver) {
        let result = state.withLock { state -> Result<ChangeResult, any Error>? in
            guard case .full(let result) = state else {
                state = .waiting(receiver)
                return nil
            }
            state = .passed
            return result
        }
        if let result { receiver(result) }
    }

    /// Waits for the answer. Must be called only once.
    func take() async throws -> ChangeResult {
        try await withCheckedThrowingContinuation { continuation in whenAnswered { continuation.resume(with: $0) } }
    }

    /// Provides the answer. Later ones are ignored.
    func put(_ result: Result<ChangeResult, any Error>) {
        let receiver = state.withLock { state -> Receiver? in
            switch state {
            case .full, .passed: return nil
            case .empty:
                state = .full(result)
                return nil
            case .waiting(let receiver):
                state = .passed
                return receiver
            }
        }
        receiver?(result)
    }

    var isAnswered: Bool {
        state.withLock {
            switch $0 {
            case .full, .passed: true
            case .empty, .waiting: false
            }
        }
    }

    func fail(_ refusal: StoreRefusal) { put(.failure(refusal)) }
}
