// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Synchronization

/// The links of the node's network namespace. Listing a thousand links takes the kernel over 10 ms, so only those that it
/// has announced as changed are read again. Each call first reads the pending notifications, and is as current as a dump.
package struct LinkCache: Sendable {
    private static let shared = Mutex<LinkCache?>(nil)
    /// The kernel doesn't announce every change of a link that is down.
    private static let dumpIntervalNanoseconds: UInt64 = 30_000_000_000

    private let notifications: NetlinkSocket
    private let route: RouteNetlink
    /// Ordered by index.
    private var links: [RouteNetlink.Link] = []
    private var nextDump: UInt64 = 0

    /// Caches the links of this thread's namespace from now on.
    package static func enable() throws {
        let cache = try LinkCache()
        shared.withLock { $0 = cache }
    }

    /// For threads in the node's namespace. Without ``enable()``, each call is a dump.
    package static func links() throws -> [RouteNetlink.Link] {
        try shared.withLock { try $0?.current() } ?? RouteNetlink().links()
    }

    package init() throws {
        route = try RouteNetlink()
        notifications = try NetlinkSocket(protocol: 0)
        notifications.setReceiveBuffer(1 << 20)
        try notifications.join(group: 1)  // RTNLGRP_LINK
    }

    package mutating func current() throws -> [RouteNetlink.Link] {
        // After an error, the next call starts over.
        var due = exchange(&nextDump, with: 0)
        var changed: Set<Int32> = []
        let isWhole = try notifications.drain { reader in
            // The first end of a veth pair is announced before it has a peer.
            if let link = RouteNetlink.link(reader) { changed.formUnion([link.index, link.lower]) }
        }
        if !isWhole || monotonicNanoseconds() >= due {
            links = try route.links().sorted { $0.index < $1.index }
            due = monotonicNanoseconds() + Self.dumpIntervalNanoseconds
        } else {
            for index in changed where index > 0 {
                let place = links.firstIndex { $0.index >= index } ?? links.count
                let isKnown = place < links.count && links[place].index == index
                links.replaceSubrange(place..<place + (isKnown ? 1 : 0), with: try read(index))
            }
        }
        nextDump = due
        return links
    }

    private func read(_ index: Int32) throws -> [RouteNetlink.Link] {
        var found: [RouteNetlink.Link] = []
        var request = route.linkMessage(18, index: index)  // RTM_GETLINK
        do {
            try route.socket.request(&request, "read link \(index)") {
                if let link = RouteNetlink.link($0) { found = [link] }
            }
        } catch let error as SystemError where error.code == ENODEV {}
        return found
    }
}
