// SPDX-License-Identifier: Apache-2.0
import Glibc
import Machines
import Wire

/// `mm-ctl`, which libvirt and Nova call for interfaces of MidoNet's port type.
enum MidoNetControl {
    private static let usage = """
        USAGE: mm-ctl --bind-port PORT INTERFACE
               mm-ctl --unbind-port PORT

        Connects a workload on this host to a Selvage port. PORT is the port's uuid, or tenant/bridge/port.
        A port that is in use on another host moves when the workload sends its first frame here.
        """

    static func run(_ arguments: [String]) async -> Int32 {
        let node = LocalNode()
        do {
            switch (arguments.first, arguments.count) {
            case ("--bind-port", 3): try await bind(arguments[1], to: arguments[2], node)
            case ("--unbind-port", 2):
                do {
                    for own in try await node.interfaces()
                    where own.port == arguments[1] || own.uuid == arguments[1].lowercased() {
                        try await node.release(own.interface)
                    }
                } catch  where LocalNode.isTemporary(error) {}
            case ("--help", 1), ("-h", 1): print(usage)
            default: return fail(usage, status: 64)
            }
            return 0
        } catch { return fail(message(error), status: 1) }
    }

    private static func bind(_ port: String, to interface: String, _ node: LocalNode) async throws {
        let nova = NovaTap(interface, port: port)
        var request = InterfaceRequest.blank
        request.port = port
        request.migrates = true
        // libvirt's binding ends with its interface: the next vnet0 may be another tenant's. Nova's names are unique,
        // and it reboots instances without another call.
        request.keep = nova == nil ? 0 : nil
        // After a power cut, guests start before the other nodes are back. Neutron's port may come with its next comparison.
        _ = try await node.connect(interface, request, seconds: 120, awaitsPort: nova != nil, awaitsQuorum: true)
        // Only now: Nova ignores a failure of this program, but not libvirt's refusal of the tap.
        try nova?.removeIfUnused()
    }

    private static func fail(_ text: String, status: Int32) -> Int32 {
        let text = text.split(separator: "\n", omittingEmptySubsequences: false).map {
            String($0).escapingControlCharacters
        }.joined(separator: "\n")
        _ = write(STDERR_FILENO, text + "\n", text.utf8.count + 1)
        return status
    }
}
