// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// A request to connect an interface of a host: to an existing ``port``, or to a new one on ``bridge``.
package struct InterfaceRequest: Record {
    package var port: String?
    package var uuid: String?
    package var migrates = false
    package var bridge: String?
    package var name: String?
    package var owner = "api"
    package var addresses: [IPAddress] = []
    package var mac: MACAddress?
    package var security: Set<String> = []
    package var quality = PortQuality()
    package var published: [PublishedPort] = []
    package var keep: UInt32?
    package var container: String?
    package var aliases: Set<String> = []
    package var hasDefaultRoute = true
    package var hostRoutes: [Prefix]?

    package static let blank = InterfaceRequest()
    package static let spelling = Spelling("InterfaceRequest")
    package static let fields: [Field] = [
        Field("port", \.port, .optional(.string), "An existing port: `tenant/bridge/port`, or its `uuid`")
            .excludes("addresses", "mac", "security", "qos"),
        Field("uuid", \.uuid, .optional(.uuid), "The `uuid` that this port must have").needs("port"),
        Field(
            "migrates", \.migrates, .flag,
            "If the port is in use on another host, move it here when this interface sends its first frame"
        )
        .needs("port"),
        Field("bridge", \.bridge, .optional(.string), "The bridge for a new port, as `tenant/bridge`").excludes("port"),
        Field("name", \.name, .optional(.string), "Workload name, from which the new port's name is derived"),
        Field("owner", \.owner, .name, "Owner of the new port"),
        Field(
            "addresses", \.addresses, .list(.address),
            "IP addresses of the new port. Default: one free address per family"),
        Field("mac", \.mac, .optional(.mac), "MAC of the new port. Default: derived from its IP address"),
        Field("security", \.security, .set(.name), "Security groups of the new port"),
        Field("qos", \.quality, .record(), "QoS settings of the new port"),
        Field("published", \.published, .records(), "Host ports that are forwarded to the workload"),
        Field("container", \.container, .optional(.name), "Container ID, shared by all interfaces of the container"),
        Field("aliases", \.aliases, .aliases, "Additional DNS names of the new port"),
        Field(
            "defaultRoute", \.hasDefaultRoute, .flag,
            "Whether the workload's default route may use this interface. Required to publish via host egress"),
        Field(
            "hostRoutes", \.hostRoutes, .optional(Port.hostRouteList),
            "Host attachments: networks that the host routes via the gateway. Default: unchanged"),
        Field(
            "keep", \.keep, .optional(.seconds(0...86_400)),
            "Seconds until the port is cleaned up after its interface disappears"
        ),
    ]

    /// The ``Port/workloadName`` of a port that was named after this request.
    package func workloadName(at path: PortPath) -> String? {
        guard let name, name != path.name else { return nil }
        let printable = String(
            name.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }.prefix(90))
        return printable.isEmpty ? nil : printable
    }

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if port == nil, bridge == nil { throw Mistake("specifies no bridge", "add bridge: tenant/bridge") }
    }
}

extension Record {
    /// Reads a record from JSON, and throws the first mistake.
    package init(checking value: Value, as object: String) throws {
        let reading = Reading(.api)
        self = .blank
        read(value, Scope(reading, object))
        if let first = reading.mistakes.first { throw MachineError(.invalid, first.object, first.reason, first.remedy) }
    }
}
