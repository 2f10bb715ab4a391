// SPDX-License-Identifier: Apache-2.0

/// Start times of sessions as first reported. Some daemons report durations, so a computed start time may vary by a second.
struct SteadyTimes {
    private var since: [String: Int64] = [:]

    /// Replaces start times by those first reported, if they differ by at most a second.
    mutating func steady(_ peers: inout [PeerStatus]) {
        let known = since
        since = [:]
        for place in peers.indices {
            guard let told = peers[place].since else { continue }
            let steady = known[peers[place].address].flatMap { abs($0 - told) <= 1 ? $0 : nil } ?? told
            (peers[place].since, since[peers[place].address]) = (steady, steady)
        }
    }
}
