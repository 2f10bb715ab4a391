// SPDX-License-Identifier: Apache-2.0
import Wire

@testable import API

/// Bytes as a captured frame in both directions, and as a block of a capture.
func fuzzSuggestions(_ bytes: [UInt8]) {
    var profile = TrafficProfile()
    for isSent in [true, false] { profile.add(bytes, isSent: isSent) }
    _ = profile.uses
    _ = Pcapng.frame(in: bytes)
    precondition(Pcapng.frame(in: Pcapng.packet(bytes, microseconds: 0, isInbound: true))?.bytes == bytes)
}
