// SPDX-License-Identifier: Apache-2.0

/// Limits of the userspace engine.
enum UserspaceLimits {
    /// Frames read from a port before the next port is read, so that a flooding port can't starve the others.
    static let burst = 32
    /// Size of the largest frame, bytes: 64 KiB of layer 3 to be segmented, Ethernet, two tags, outer headers of a tunnel.
    static let frameSize = 65_536 + 128
    /// Room for tags before a frame, bytes.
    static let headroom = 64
    /// Distance between frames in memory, bytes. Not a multiple of a page, so that headers don't share cache sets.
    static let stride = (headroom + frameSize + 63) / 64 * 64 + 64
    /// Size of socket buffers, bytes: about 60 frames of 64 KiB.
    static let socketBuffer = 4 << 20
    /// UDP ports that a VXLAN port sends from, so that the underlay can spread flows over several links. Each of two links gets 8
    /// of the 16, give or take 2. More ports would take more system calls: a burst needs one for each port that its flows use.
    static let sourcePorts = 16
    /// Size of a slot of a port's ring, bytes: a frame of 1,500 bytes, tags, and the kernel's notes before it.
    static let slotSize = 2048
    /// Slots of a port's ring: 512 KiB a port.
    static let slots = 256
    /// Ports of a datapath. Port numbers are lower than this.
    static let ports = 4096
    /// Tracked connections.
    static let connections = 1 << 20
    /// Rounds over ports that had frames before all descriptors are polled again.
    static let roundsBetweenPolls = 4
    /// Time after which no further round begins.
    static let roundsNanoseconds: UInt64 = 1_000_000
    /// A frame with more actions is a large flood, and goes through the ``FloodQueue``.
    static let directActions = 128
    /// Actions of queued floods between two polls, unless one flood has more.
    static let floodActionsPerPoll = 1024
    /// Memory for the floods that wait on one packet thread, bytes, and for those of one ingress port.
    static let (floodBytes, floodBytesPerPort) = (32 << 20, 4 << 20)
    /// Upcalls caused by actions on one packet, nested. This ends action lists that pass the packet up again and again.
    static let nestedUpcalls = 6
    /// Lookups of one packet: for its sender, for its receiver, and again after a collision.
    static let nestedLookups = 4
}
