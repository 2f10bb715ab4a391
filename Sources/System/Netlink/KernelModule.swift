// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Wire

/// A module that the kernel datapath needs besides openvswitch. The raw value is its name for `modprobe`.
package enum KernelModule: String, Sendable {
    case vxlan
    case gre = "ip_gre"
    /// Filters tunnel packets by their source.
    case flower = "cls_flower"
    case conntrack = "nf_conntrack_netlink"

    /// Without these, the node tracks all connections itself.
    package static let forTracking: [Self] = [.conntrack]

    /// Asks the kernel, which loads the module if it can. This blocks, and changes nothing on the host. A request that fails
    /// for another reason, such as missing privileges, doesn't make the module count as missing.
    package func isMissing() -> Bool {
        switch self {
        case .vxlan: Self.fails(with: EOPNOTSUPP) { try RouteNetlink().requestInvalidLink(kind: "vxlan") }
        case .gre: Self.fails(with: EOPNOTSUPP) { try RouteNetlink().requestInvalidLink(kind: "gretap") }
        case .flower: (try? NetworkNamespace.make("the tc filter test").inside(Self.refusesFlower)) ?? false
        // nfnetlink reports an unknown subsystem as EINVAL.
        case .conntrack: Self.fails(with: EINVAL) { _ = try ConntrackNetlink().hasZones() }
        }
    }

    @Sendable
    private static func refusesFlower() throws -> Bool {
        let loopback: Int32 = 1
        let control = try TrafficControl()
        _ = try control.addHolder(to: loopback)
        return fails(with: ENOENT) { try control.add(.accept(source: IPv4Address(bits: 0xc000_0201)), to: loopback) }
    }

    private static func fails(with code: Int32, _ request: () throws -> Void) -> Bool {
        do { try request() } catch { return (error as? SystemError)?.code == code }
        return false
    }
}

extension RouteNetlink {
    /// Asks for an Ethernet interface with a MAC of one byte. Only the driver of that kind can refuse it as invalid.
    fileprivate func requestInvalidLink(kind: String) throws {
        var message = linkMessage(16, RouteNetlink.create)  // RTM_NEWLINK
        message.attribute(1, UInt8(0))  // IFLA_ADDRESS
        message.nest(18) { $0.attribute(1, kind) }  // IFLA_LINKINFO, IFLA_INFO_KIND
        try socket.request(&message, "look for \(kind) interfaces")
    }
}
