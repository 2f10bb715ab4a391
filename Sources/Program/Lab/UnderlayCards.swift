// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Manifest
import Netlink

/// Cables between hosts behave as network cards do: packets cross them singly, and the receiving host joins those of a flow (GRO).
/// Without that, tunnels that can't read joined packets would work in a lab and fail on real hosts.
extension Supervisor {
    /// Has a switch or router cut large segments before they cross the cable to a host.
    static func sendSinglePackets(by interface: String) {
        let features = ["tx-tcp-segmentation", "tx-tcp6-segmentation", "tx-udp-segmentation", "tx-sctp-segmentation"]
        // Without ethtool's netlink interface the cable stays as the kernel made it.
        try? LinkFeatures().set(features, false, of: interface)
    }

    /// Has a host join the packets of a flow that arrive together.
    static func joinPackets(on interface: String) { try? LinkFeatures().set(["rx-gro"], true, of: interface) }

    /// Mounts the host's sysfs, where ``Lab/holdPackets()`` sets its cards.
    func mountDevices(_ host: String, _ namespace: NetworkNamespace) throws {
        let place = directory.hostDevices(host)
        mkdir(place, 0o700)
        // Some containers forbid it. Their hosts hold no packets.
        _ = try namespace.inside { mount("sysfs", place, "sysfs", 0, nil) }
    }

    func unmountDevices(_ host: String) {
        umount2(directory.hostDevices(host), Int32(MNT_DETACH))
        rmdir(directory.hostDevices(host))
    }
}

extension Lab {
    /// Has hosts hold received packets for some microseconds, as cards do to save interrupts, so that GRO finds several to join.
    ///
    /// The kernel lets only root outside any user namespace set the timer, so the supervisor can't. For other users a kernel
    /// thread receives the packets: it joins those that arrived before it runs, and drops what exceeds the cable's queue.
    func holdPackets() {
        guard let pid = directory.supervisor, let hosts = try? manifest().lab?.hosts else { return }
        for host in hosts {
            let devices = "/proc/\(pid)/root\(directory.hostDevices(host))/class/net"
            for number in 0..<max(LabPlan.mostZones, LabPlan.mostRouters) {
                let card = "\(devices)/eth\(number)"
                if Self.write("50000", to: "\(card)/gro_flush_timeout") {  // nanoseconds
                    _ = Self.write("1", to: "\(card)/napi_defer_hard_irqs")
                } else {
                    _ = Self.write("1", to: "\(card)/threaded")
                }
            }
        }
    }

    private static func write(_ value: String, to path: String) -> Bool {
        let file = open(path, O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        return Glibc.write(file, value, value.utf8.count) > 0
    }
}
