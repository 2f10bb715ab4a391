// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Wire

/// Dummy conntrack entries that keep a dump from blocking a CPU's packets for long.
///
/// The kernel disables softirqs until it has filled a page of a dump, or has walked the whole hash table. A dump that matches few
/// entries therefore blocks for about 10 ms per 262,144 buckets. Pacers match every dump of the node, and the kernel's hash spreads
/// them evenly, so a page is full after a bounded part of the table.
struct DumpPacers {
    /// A page holds about 18 entries, so the kernel then returns after about 9,000 buckets.
    private static let bucketsPerPacer = 512
    /// Passing an entry, which is in two chains, takes the kernel about as long as this many empty buckets.
    private static let bucketsPerEntry = 3
    /// A table of this size needs none.
    private static let smallTable = 32_768
    /// No packet has the unspecified address at both ends.
    private static let address = IPAddress(IPv4Address(bits: 0))
    private static let sourcePorts = 1024..<65_536
    private static let destinationPort: UInt16 = 3

    /// The pacers that the last dump has returned.
    var present = 0

    static func isPacer(_ entry: TrackedConnection) -> Bool {
        guard entry.zone == 0, let tuple = entry.original.whole else { return false }
        return tuple.source == address && tuple.destination == address && tuple.destinationPort == destinationPort
    }

    /// Adds the pacers that a table lacks, as after a flush or when it has grown.
    ///
    /// - Parameter seconds: their timeout.
    mutating func complete(buckets: Int, entries: Int, limit: Int, seconds: UInt32) throws {
        let size = buckets + Self.bucketsPerEntry * entries
        guard size > Self.smallTable else { return }
        let wanted = min(size / Self.bucketsPerPacer, limit / 64, Self.sourcePorts.count)
        let table = try ConntrackNetlink()
        // A table whose size hovers isn't topped up at each dump.
        if present >= wanted * 7 / 8, try table.find(Self.tuple(0), zone: 0) != nil { return }
        var entry = TrackedConnection()
        (entry.mark, entry.secondsLeft) = (ConntrackEncoding.ownMark | ConntrackEncoding.client, seconds)
        // The kernel evicts unanswered entries from a full table.
        entry.isAnswered = true
        for tuple in (0..<wanted).map(Self.tuple) {
            do { try table.add(tuple, translatedTo: tuple, entry) } catch let error as SystemError {
                if error.code == ENOMEM { return }
                guard error.code == EEXIST else { throw error }
            }
        }
    }

    private static func tuple(_ number: Int) -> ConnectionTuple {
        ConnectionTuple(
            source: address, destination: address, sourcePort: UInt16(sourcePorts.lowerBound + number),
            destinationPort: destinationPort, ipProtocol: IPProtocol.udp)
    }
}
