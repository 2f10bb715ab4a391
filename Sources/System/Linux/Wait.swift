// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Waits until a descriptor is readable, or until the time is over.
///
/// - Parameter timeoutMilliseconds: -1 for no limit.
/// - Returns: whether it is readable.
@discardableResult
package func waitReadable(_ descriptor: Int32, timeoutMilliseconds: Int32 = -1) -> Bool {
    var poll = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    return Glibc.poll(&poll, 1, timeoutMilliseconds) > 0
}

/// Waits until at least one of several descriptors is readable, or until the time is over.
///
/// - Returns: whether each is readable.
package func waitReadable(any descriptors: [Int32], timeoutMilliseconds: Int32) -> [Bool] {
    var list = descriptors.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    return poll(&list, nfds_t(list.count), timeoutMilliseconds) > 0
        ? list.map { $0.revents != 0 } : descriptors.map { _ in false }
}
