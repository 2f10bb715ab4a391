// SPDX-License-Identifier: Apache-2.0
import CLinux

/// Whether this network namespace has an interface of this name.
package func interfaceExists(_ name: String) -> Bool { cl_interface_index(name) > 0 }

/// Identifies an interface. Another one of the same name has another mark, also after a reboot or in a new network namespace.
package struct InterfaceMark: Sendable {
    /// Never 0.
    package let value: UInt32
    /// The value that earlier versions stored.
    private let withoutNamespace: UInt32

    /// Returns `nil` if there is no such interface.
    package init?(_ name: String) {
        let (index, namespace) = (cl_interface_index(name), cl_network_namespace())
        guard index > 0, namespace != .max else { return nil }
        withoutNamespace = (bootMark ^ UInt32(truncatingIfNeeded: index) &* 0x9e37_79b1) | 1
        value = withoutNamespace ^ UInt32(truncatingIfNeeded: namespace &* 0x85eb_ca6b) << 1
    }

    package func matches(_ stored: UInt32?) -> Bool { stored == value || stored == withoutNamespace }
}

/// Hash of the kernel's boot ID.
private let bootMark: UInt32 = {
    let id = Files.text(of: "/proc/sys/kernel/random/boot_id") ?? ""
    return id.utf8.reduce(0x811c_9dc5) { ($0 ^ UInt32($1)) &* 0x0100_0193 }
}()
