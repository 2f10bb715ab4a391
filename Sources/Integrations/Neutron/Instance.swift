// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// The instance of Nova that a port belongs to.
package struct Instance: Sendable {
    package let id: String
    /// The port's project. A project may write any id into its port, so Nova compares this with the instance's own.
    package let project: String

    /// `nil` unless the port is OpenStack's, and names an instance. Both texts are safe in a header field.
    package init?(at path: PortPath, in topology: Topology) {
        guard path.device.tenant == NeutronResource.tenant,
            let port = topology[NeutronResource(name: "ports.\(path.name)").key]?.as(NeutronResource.self)?.attributes
        else { return nil }
        id = port.string("device_id")
        project = port.project
        guard [id, project].allSatisfy({ !$0.isEmpty && $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } }) else {
            return nil
        }
    }
}
