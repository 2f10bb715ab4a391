// SPDX-License-Identifier: Apache-2.0

/// Names something that a verdict depends on. When it changes, all flows with its tag are decided again.
///
/// A tag is a hash of the name, the same in all snapshots. If two things share a tag, flows are decided again needlessly, but
/// never wrongly.
public struct Tag: Hashable, Sendable {
    public let bits: UInt64

    @inlinable
    public init(bits: UInt64) { self.bits = bits }
}
