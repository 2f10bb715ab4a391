// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import NIOCore
import NIOPosix
import Netlink
import Topology
import Wire

/// A network namespace behind a router's port, and an event loop whose thread is in it. It ends with ``close()``, or with the process.
final class CheckNamespace: Sendable {
    private let group: MultiThreadedEventLoopGroup
    /// Sockets that are created on this loop are in the namespace.
    let loop: any EventLoop
    private let interface: String

    /// MTU towards the router, bytes. It is the minimum of IPv6, which fits any tunnel.
    private static let mtu = 1280

    /// Creates the namespace, and the interface to which the router's port is bound.
    init(_ router: DevicePath) throws {
        interface = Port.monitorInterface(router)
        let descriptor = try NetworkNamespace.make(interface).descriptor
        let route = try RouteNetlink()
        try route.addVeth(
            interface, mtu: CheckNamespace.mtu, peer: "router", peerNamespace: descriptor.number,
            peerMAC: Port.monitorMAC(router))
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        loop = group.next()
        do {
            try route.setUp(interface)
            try loop.submit {
                try SystemError.check(cl_enter(descriptor.number), "enter a network namespace")
                let inside = try RouteNetlink()
                try inside.setUp("lo")
                try inside.setUp("router")
                for (own, router) in zip(Port.monitorSources, Port.monitorAddresses) {
                    // A host without IPv6 gets no answers from members with IPv6 addresses.
                    if own.address.family == .ipv6, !kernelHasIPv6 { continue }
                    try inside.addAddress(own, to: "router")
                    try inside.addRoute(
                        to: Prefix(IPAddress(high: 0, low: 0, family: own.address.family), length: 0),
                        via: router.address)
                }
            }
            .wait()
        } catch {
            group.shutdownGracefully { _ in }
            try? route.remove(interface)
            throw error
        }
    }

    /// Stops the loop and removes the interface.
    func close() {
        group.shutdownGracefully { _ in }
        try? RouteNetlink().remove(interface)
    }
}
