// SPDX-License-Identifier: Apache-2.0
import FlowTables

/// Limits and lifetimes of flow state on one host. Each table counts what it refuses because of its limit.
package enum StateLimits {
    /// The stateful devices that a quota assumes on the path of a connection that it hasn't counted yet.
    static let assumedRowsPerEntry = 8
    /// Lifetime of a learned MAC after its last packet.
    package static let macLifetimeNanoseconds: UInt64 = 300_000_000_000
    /// Lifetime of a learned neighbor after its last answer. Neighbors in use are probed ``confirmNanoseconds`` earlier. So a
    /// neighbor that was silently replaced is noticed within half a minute, as on other routers (RFC 4861 section 10).
    package static let neighborLifetimeNanoseconds: UInt64 = 40_000_000_000
    /// Time for which a neighbor that didn't answer counts as unreachable.
    package static let unreachableNanoseconds: UInt64 = 3_000_000_000
    /// Learned stations and neighbors on one host.
    package static let learnedEntries = 131_072
    /// Learned stations and neighbors at one port.
    package static let learnedPerPort = 4096
    /// Leased addresses.
    package static let leases = 131_072
    /// Leased addresses of the machines behind one port.
    package static let leasesPerPort = 256
    /// Clients with affinity to a member of a pool.
    package static let affinities = 262_144
    /// Clients with affinity in one pool of one router.
    package static let affinitiesPerPool = 131_072
    /// Members of pools with known health.
    package static let healths = 65_536
    /// Members with known health in one pool of one router.
    package static let healthsPerPool = 2048
    /// Lifetime of a health check's result without further checks.
    package static let healthLifetimeNanoseconds: UInt64 = 60_000_000_000
    /// Members of multicast groups, including those that left within ``groupLeftNanoseconds``.
    package static let groups = 65_536
    /// Members of multicast groups behind one port.
    package static let groupsPerPort = 512
    /// Time for which a member that left is remembered. It exceeds a membership's lifetime, so that no other host can bring the
    /// member back.
    package static let groupLeftNanoseconds: UInt64 = 300_000_000_000
    /// Routes learned from the daemons of all uplinks, including withdrawn ones.
    package static let routes = 2_097_152
    /// Learned routes of one uplink, including withdrawn ones.
    package static let routesPerUplink = 1_048_576
    /// Lifetime of a learned route without a refresh.
    package static let routeLifetimeNanoseconds: UInt64 = 3_600_000_000_000
    /// Rows of resolved names: one for each port, name and address.
    package static let names = 262_144
    package static let namesPerPort = 16_384
    /// A port's rows of names that no rule matches. They get no room once the table is a quarter full.
    package static let unmatchedNamesPerPort = 1024
    /// Seconds beyond the TTL for the new rows of a port that has used half of its limit.
    package static let crowdedNameGrace: UInt32 = 60
    /// Neighbors that are marked unreachable.
    package static let unreachableEntries = 16_384
    /// Time before its expiry when a learned entry in use is confirmed. A neighbor is probed 22 s after its last answer, or 27 s
    /// if another host learned it: such entries are kept an eighth longer.
    package static let confirmNanoseconds: UInt64 = 18_000_000_000
    /// Known connections.
    package static let connections = 1_048_576
    /// Places of each table that one step of expiry checks while the table is locked.
    static let expiryStep = 1024
    /// Records of connections that datapaths track, in the whole cluster.
    package static let records = 2_097_152
    package static let recordsPerTenant = records / 8 * 7
    /// Default limits of connections per port and per tenant. They apply only while the table is nearly full.
    package static let connectionBounds = ConnectionBounds(perPort: 65_536, perTenant: 262_144)
    /// Default limits of translated connections per port and per tenant.
    package static let translationBounds = ConnectionBounds(perPort: 65_536, perTenant: 131_072)
    /// Rows without a reply that a barrier sends, or a stopping node saves. A flood must delay neither.
    static let unansweredRows = 16_384
    /// Such rows of each table in a full comparison, where they have to fit into one answer.
    static let comparedUnansweredRows = 2048
    /// Known translated connections.
    package static let translations = 524_288
    /// Lent blocks of SNAT ports, and loans. An address has up to 252 blocks.
    package static let loans = 65_536
    package static let loansPerRouter = 4096
    /// Lifetime of a block after its last new connection. It outlasts a single UDP exchange, which has no record.
    package static let blockLifetimeNanoseconds: UInt64 = 240_000_000_000
    /// Time for which the node decides each new connection of a block that it has found full.
    package static let crowdedBlockNanoseconds: UInt64 = 5_000_000_000
    /// Lifetime of a loan after its last new connection. It exceeds a server's TIME-WAIT.
    package static let loanLifetimeNanoseconds: UInt64 = 180_000_000_000
    /// The latest packets whose fragments can be translated.
    package static let fragments = 16_384
    /// Time for which a packet's first fragment is remembered at least, if there is room. It matches the reassembly timeout (RFC 8200 section 4.5).
    package static let fragmentNanoseconds: UInt64 = 30_000_000_000
    /// Addresses of machines that are gone, counted once for each device that knew them.
    package static let endings = 131_072
    /// Time for which their rows are refused. Other hosts keep a row a quarter longer than its lifetime, which is at most a week.
    static let endedMilliseconds: UInt64 = 9 * 86_400_000
    /// Time within which hosts are taken to adopt the same topology.
    static let endedGraceMilliseconds: UInt64 = 2000
    /// Places of a table that are searched for such rows while it is locked.
    static let endedLookedAt: Int32 = 1024
    /// Rows with less time left are left out when tables are compared. Otherwise hosts where they just expired would get them
    /// back.
    package static let comparedNanoseconds: UInt64 = 2_000_000_000
    /// Times of last use that differ by less are the same: rows carry rounded ages, and take time to arrive.
    static let sameUseNanoseconds: UInt64 = 200_000_000
    /// Unknown connections whose requesters are remembered.
    static let askedEntries = 8192
    /// Minimum time for which a requester is remembered; the maximum is twice that. It must exceed the requester's pause
    /// between two requests: half a second, the packet's wait and timer delays.
    static let askedNanoseconds: UInt64 = 1_000_000_000
    /// Bytes of rows in one answer when tables are compared.
    static let answerBytes = 512 << 10
    /// Bytes of datagrams that wait to go to one peer over TLS. The peer requests again what found no room.
    static let streamedBytes = 256 << 10
    /// Quiet time after which a bucket is compared. Buckets that changed later differ only because rows are in transit.
    package static let settledNanoseconds: UInt64 = 300_000_000
}
