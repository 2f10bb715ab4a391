// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// The settings of Neutron's driver that nodes need. The driver sends them with its requests.
package struct DriverSettings: Sendable, Equatable {
    /// Nova's metadata service.
    package struct Nova: Sendable, Equatable {
        package let host: String
        package let port: Int
        /// In PEM; `nil` if the service has no TLS.
        package let authorities: String?
        package let secret: String
    }

    /// Seconds between the driver's comparisons.
    package let intervalSeconds: Int
    package let nova: Nova?

    static let key = NeutronResource(name: "driver").key

    /// `nil` unless a driver has sent settings.
    package init?(_ topology: Topology) {
        guard let stored = topology[Self.key]?.as(NeutronResource.self) else { return nil }
        let values = stored.attributes
        intervalSeconds = values.number("interval") ?? 60
        nova = stored.password.map {
            Nova(
                host: values.string("host"), port: values.number("port") ?? 0, authorities: values["authorities"]?.text,
                secret: $0)
        }
    }

    /// Stores the settings of a request.
    static func store(_ given: Value, in edit: inout TopologyEdit) throws {
        guard let interval = given.number("interval"), (1...86_400).contains(interval) else {
            throw NeutronError.invalid("settings need an interval of 1 to 86400 seconds")
        }
        var values: Value = ["interval": .integer(interval)]
        var password: String?
        if let nova = given["nova"], !nova.isNull {
            guard !nova.string("host").isEmpty, (1...65_535).contains(nova.number("port") ?? 0),
                nova.json.count <= 32_768
            else { throw NeutronError.invalid("nova needs host and port, and is limited to 32 KiB including CAs") }
            for key in ["host", "port", "authorities"] { values[key] = nova[key] }
            password = nova.string("secret")
        }
        var resource = try NeutronResource(name: key.name, values)
        resource.password = password
        edit.put(resource)
    }
}
