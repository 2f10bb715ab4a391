// SPDX-License-Identifier: Apache-2.0

/// Times of group membership (RFC 3376 section 8).
public enum GroupTimes {
    /// Time between queries to machines, seconds (section 8.2).
    public static let interval: UInt8 = 125
    /// Time that machines may take to answer, tenths of a second. It spreads the answers of a port's machines.
    public static let answer: UInt8 = 10
    /// Lifetime of a membership, seconds (section 8.4).
    public static let membership: UInt32 = 260
    /// Lifetime after a machine has left, seconds. Meanwhile others behind the same port may report that they are still members
    /// (sections 8.8 and 8.9).
    public static let leaving: UInt32 = 2
    /// Lifetime in reports that a machine has left. Hosts keep the membership for ``leaving`` seconds.
    public static let left: UInt32 = 0
    /// Lifetime of a multicast router that has sent a query, seconds (section 8.5).
    public static let router: UInt32 = 255
}
