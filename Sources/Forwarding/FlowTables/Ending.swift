// SPDX-License-Identifier: Apache-2.0
import Wire

/// An address of a zone whose machine is gone, so that its flow state ends.
package struct Ending: Hashable, Sendable {
    /// A device, a pool, or the ``Fabric/trackingID(of:)`` of the port that had the address.
    package var zone: Tag
    /// `nil`: all addresses, because the zone's device is gone.
    package var address: IPAddress?

    package init(zone: Tag, address: IPAddress?) {
        self.zone = zone
        self.address = address
    }

    /// The end of a single connection. Its tag takes the place of a zone, so all versions can store it.
    package init(_ tuple: ConnectionTuple, in zone: Tag) {
        self.init(zone: .connection(tuple, zone: zone), address: nil)
    }
}

/// Endings that a table is searched for.
package struct EndingSet: Sendable {
    /// A connection in one device.
    package struct Row: Hashable, Sendable {
        package var tuple: ConnectionTuple
        package var server: IPAddress
        package var zone: Tag

        package init(_ tuple: ConnectionTuple, server: IPAddress, in zone: Tag) {
            (self.tuple, self.server, self.zone) = (tuple, server, zone)
        }
    }

    package let all: Set<Ending>
    /// Rows of another workload with an ended address.
    package var spared: Set<Row> = []
    private let zones: Set<Tag>

    package init(_ all: Set<Ending>) {
        self.all = all
        zones = Set(all.map(\.zone))
    }

    /// - Parameter server: the real destination, if that of `tuple` is translated.
    package func ends(_ tuple: ConnectionTuple, server: IPAddress? = nil, in zone: Tag) -> Bool {
        let row = Row(tuple, server: server ?? tuple.destination, in: zone)
        return ends(tuple.source, row.server, in: zone) && !spared.contains(row)
            || zones.contains(.connection(tuple, zone: zone))
    }

    /// Whether a connection between two addresses ends.
    package func ends(_ one: IPAddress, _ other: IPAddress, in zone: Tag) -> Bool {
        zones.contains(zone) && [nil, one, other].contains { all.contains(Ending(zone: zone, address: $0)) }
    }
}
