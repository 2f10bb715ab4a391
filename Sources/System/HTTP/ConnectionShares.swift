// SPDX-License-Identifier: Apache-2.0
import NIOCore
import Synchronization

/// Counts open connections by caller or by address, so that none takes all that a server has.
final class ConnectionShares: Sendable {
    let limit: Int
    private let counts = Mutex<[String: Int]>([:])

    init(limit: Int) { self.limit = limit }

    /// Counts a connection until it closes. Returns `false` if its owner has too many.
    func admit(_ channel: any Channel, of owner: String) -> Bool {
        channel.closeFuture.whenComplete { _ in
            self.counts.withLock { $0[owner] = $0[owner].flatMap { $0 > 1 ? $0 - 1 : nil } }
        }
        return counts.withLock {
            $0[owner, default: 0] += 1
            return $0[owner, default: 0] <= limit
        }
    }
}
