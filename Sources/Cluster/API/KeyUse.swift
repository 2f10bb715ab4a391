// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Store
import Synchronization

/// Notes in the cluster when keys were last used.
final class KeyUse: Sendable {
    private static let interval = Duration.seconds(600)
    /// By the secret's hash, so that a replaced key is noted at once.
    private let noted = Mutex<[[UInt8]: ContinuousClock.Instant]>([:])

    /// - Parameter credential: a valid one.
    func note(_ credential: Credential, _ replica: Replica) {
        guard case .key(let key?) = credential else { return }
        let isDue = noted.withLock { noted in
            if let last = noted[key.secretHash], last + Self.interval > .now { return false }
            noted = noted.filter { $0.value + Self.interval > .now }
            noted[key.secretHash] = .now
            return true
        }
        guard isDue, replica.withState({ $0.format }) >= ChangeLog.format else { return }
        // A use without a majority isn't noted. That must not fail the request.
        Task { _ = await replica.write([.useKey(key.name)]) }
    }
}
