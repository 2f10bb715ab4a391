// SPDX-License-Identifier: Apache-2.0
import Topology

/// Ethernet segments and their ports.
package struct SegmentTable: Sendable {
    /// The segment of each port.
    package var segments: [Int32: EthernetSegment] = [:]
    /// All ports of each port's segment. The first that works is active.
    package private(set) var members: [Int32: [Int32]] = [:]

    /// Updates the segments of a bridge's ports, which come in order of name.
    mutating func update(_ ports: [Int32]) {
        if segments.isEmpty && members.isEmpty { return }
        var byName: [String: [Int32]] = [:]
        for port in ports {
            members[port] = nil
            if let segment = segments[port] { byName[segment.name, default: []].append(port) }
        }
        for list in byName.values {
            let ordered = list.enumerated().sorted {
                let (mine, other) = (segments[$0.element]?.preference ?? 0, segments[$1.element]?.preference ?? 0)
                return mine != other ? mine > other : $0.offset < $1.offset
            }
            for port in list { members[port] = ordered.map(\.element) }
        }
    }

    mutating func remove(_ port: Int32) { (segments[port], members[port]) = (nil, nil) }
}
