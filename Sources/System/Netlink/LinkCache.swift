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

    private static let maxRecent = 1024

    private let notifications: NetlinkSocket
    private let route: RouteNetlink
    private var links = LinkTable([])
    /// The indices of the links that changed last, and the number of all changes. A dump counts as an unknown change.
    private var recent: [Int32] = []
    private var version = 0
    private var nextDump: UInt64 = 0

    /// Caches the links of this thread's namespace from now on.
    package static func enable() throws {
        let cache = try LinkCache()
        shared.withLock { $0 = cache }
    }

    /// For threads in the node's namespace. Without ``enable()``, each call is a dump.
    package static func table() throws -> LinkTable {
        try shared.withLock { try $0?.current() } ?? LinkTable(RouteNetlink().links())
    }

    package static func links() throws -> [RouteNetlink.Link] { try table().all }

    /// The indices of the links that have changed since the last call with this cursor, which starts at 0. `nil`: any may have.
    package static func changes(since cursor: inout Int) -> Set<Int32>? {
        shared.withLock { $0?.changes(since: &cursor) }
    }

    package mutating func changes(since cursor: inout Int) -> Set<Int32>? {
        guard (try? current()) != nil else { return nil }
        let count = version - exchange(&cursor, with: version)
        return count <= recent.count ? Set(recent.suffix(count)) : nil
    }

    package init() throws {
        route = try RouteNetlink()
        notifications = try NetlinkSocket(protocol: 0)
        notifications.setReceiveBuffer(1 << 20)
        try notifications.join(group: 1)  // RTNLGRP_LINK
    }

    package mutating func current() throws -> LinkTable {
        // After an error, the next call starts over.
        var due = exchange(&nextDump, with: 0)
        var changed: Set<Int32> = []
        let isWhole = try notifications.drain { reader in
            // The first end of a veth pair is announced before it has a peer.
            if let link = RouteNetlink.link(reader) { changed.formUnion([link.index, link.lower]) }
        }
        if !isWhole || monotonicNanoseconds() >= due {
            links = LinkTable(try route.links())
            (recent, version) = ([], version + 1)
            due = monotonicNanoseconds() + Self.dumpIntervalNanoseconds
        } else {
            for index in changed where index > 0 {
                links[index] = try read(index)
                if recent.count == Self.maxRecent { recent.removeFirst(Self.maxRecent / 2) }
                recent.append(index)
                version += 1
            }
        }
        nextDump = due
        return links
    }

    private func read(_ index: Int32) throws -> RouteNetlink.Link? {
        var found: RouteNetlink.Link?
        var request = route.linkMessage(18, index: index)  // RTM_GETLINK
        do {
            try route.socket.request(&request, "read link \(index)") {
                // A link that moves to another namespace meanwhile is described with the index that it has there.
                if let link = RouteNetlink.link($0), link.index == index { found = link }
            }
        } catch let error as SystemError where error.code == ENODEV {}
        return found
    }
}
