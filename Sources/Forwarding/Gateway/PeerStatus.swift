// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// State of a BGP session with an external router.
package struct PeerStatus: Sendable, Equatable {
    package var address: String
    package var system: UInt32
    package var hasBothFamilies: Bool
    /// `established`, or the last state reached: `idle`, `connect`, `active`, `opensent`, `openconfirm`. `down` if the session is disabled.
    package var state = "down"
    /// Start of this state, seconds of the Unix epoch; `nil` if unknown.
    package var since: Int64?
    /// Number of routes that the peer sends.
    package var received = 0
    /// Number of these routes that are accepted.
    package var accepted = 0
    /// Number of routes announced to the peer.
    package var announced = 0
    /// Reason for the session being down, or for the end of the last one.
    package var problem: String?
    /// BFD state, `up` or `down`; `nil` without BFD.
    package var liveness: String?

    /// Status of a peer before the daemon is queried.
    package init(_ peer: BGPPeer, problem: String? = nil) {
        address = peer.address.description
        system = peer.system
        hasBothFamilies = peer.hasBothFamilies
        self.problem = problem
    }
}

extension PeerStatus {
    /// Parses the output of BIRD's `show protocols all`. Returns the status of each peer.
    static func read(_ lines: [String], _ peers: [BGPPeer]) -> [PeerStatus] {
        var list = peers.map { PeerStatus($0) }
        var place: Int?
        for line in lines {
            let words = line.split(separator: " ").map(String.init)
            if let first = words.first, !line.hasPrefix(" "), words.count >= 5 {
                place = peers.indices.first { daemonName(of: peers[$0]) == first }
                if let place {
                    list[place].since = Int64(words[4].prefix { $0 != "." })
                    list[place].state = words.dropFirst(5).first?.lowercased() ?? words[3]
                }
                continue
            }
            guard let place, let colon = line.firstIndex(of: ":") else { continue }
            let name = String(line[..<colon].drop { $0 == " " })
            let value = String(line[line.index(after: colon)...].drop { $0 == " " })
            list[place].note(name, value)
        }
        return list
    }

    private mutating func note(_ name: String, _ value: String) {
        switch name {
        case "BGP state": state = value.lowercased()
        case "Last error": problem = value
        case "Routes":
            for part in value.split(separator: ",") {
                let words = part.split(separator: " ")
                guard words.count == 2, let count = Int(words[0]) else { continue }
                switch words[1] {
                case "imported":
                    accepted += count
                    received += count
                case "filtered": received += count
                case "exported": announced += count
                default: break
                }
            }
        default: break
        }
    }

    /// Adds BFD states from the output of BIRD's `show bfd sessions`.
    static func read(liveness lines: [String], into list: inout [PeerStatus]) {
        for line in lines {
            let words = line.split(separator: " ").map(String.init)
            guard words.count >= 3 else { continue }
            for place in list.indices where list[place].address == words[0] {
                list[place].liveness = words[2].lowercased()
            }
        }
    }
}
