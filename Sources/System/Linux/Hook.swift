// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// A closure that one thread sets and others call.
///
/// Don't keep one in a `Mutex` directly. Each `withLock` writes it back inside two more thunks, until a call overflows the stack.
package final class Hook<Closure: Sendable>: Sendable {
    private let stored = Mutex<Closure?>(nil)

    package init() {}

    package var closure: Closure? { stored.withLock { $0 } }

    package func set(_ closure: Closure?) { stored.withLock { $0 = closure } }
}
