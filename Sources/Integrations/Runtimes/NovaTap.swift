// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// The tap of an instance of Nova.
///
/// Nova makes it with one queue, calls `mm-ctl`, and then lets libvirt make a tap of the same name. libvirt 9.5 and later
/// refuse that, and no version can add queues. So Nova's tap is deleted, and the binding waits for libvirt's.
struct NovaTap {
    private let name: String

    /// `IFF_PERSIST` of linux/if_tun.h.
    private static let persistent = 0x800

    /// `nil` unless the interface has the name that Nova derives from the port's id.
    init?(_ name: String, port: String) {
        guard port.count == 36, name == "tap" + port.prefix(11) else { return nil }
        self.name = name
    }

    /// Leaves the tap of a running instance alone: Nova plugs all instances again when it restarts.
    func removeIfUnused() throws {
        func value(_ file: String) -> Substring? {
            Files.text(of: "/sys/class/net/\(name)/\(file)", limit: 32)?.prefix { !$0.isNewline }
        }
        let flags = value("tun_flags").flatMap { Int($0.dropFirst(2), radix: 16) } ?? 0
        if flags & Self.persistent != 0, value("carrier") == "0" { try RouteNetlink().remove(name) }
    }
}
