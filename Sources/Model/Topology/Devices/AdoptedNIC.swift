// SPDX-License-Identifier: Apache-2.0
import Fields

/// The guest NIC that a port was created for when a hypervisor plugged it into a ``Bridge/hostBridge``.
package struct AdoptedNIC: Record {
    package var id = ""
    package var name: String?
    package var host = ""
    package var interface: String?
    package var deletedAt: UInt32?

    /// The project of an Incus or LXD instance, unless it is the default one. Projects may have untrusted users.
    var project: String? {
        let words = id.split(separator: " ")
        return words.count > 1 && ["incus", "lxd"].contains(words[0]) && words[1] != "default" ? String(words[1]) : nil
    }

    package static let blank = AdoptedNIC()
    package static let fields: [Field] = [
        Field("id", \.id, .line, "The hypervisor's ID for the NIC").required(),
        Field("name", \.name, .optional(.name), "The guest's name"),
        Field("host", \.host, .name, "Host whose hypervisor manages the guest").required(),
        Field("interface", \.interface, .optional(.line), "The hypervisor's interface while the guest runs"),
        Field(
            "deletedAt", \.deletedAt, .optional(.number(0...UInt32.max)),
            "Unix time when the NIC disappeared from all hypervisors"),
    ]
}
