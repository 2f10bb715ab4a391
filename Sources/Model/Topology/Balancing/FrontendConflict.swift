// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A VIP object and another frontend that match the same connections. Version 0.5.0 accepted such pairs, so they stay valid.
package struct FrontendConflict: Sendable {
    package var winner: Frontend
    package var loser: Frontend
    package var service: String

    package static let remedy = "give one of them another address or port"
    /// Those beyond this number show once others are resolved.
    fileprivate static let maxReported = 32

    /// - Parameter tenants: those whose objects may be named; `nil`: all.
    package func description(for tenants: Set<String>? = nil) -> String {
        func name(_ frontend: Frontend) -> String {
            tenants?.contains(frontend.device.tenant) == false ? "another tenant" : frontend.name
        }
        return "\(name(winner)) takes \(service) away from \(name(loser))"
    }
}

extension Topology {
    /// - Parameter tenants: one of the two frontends belongs to these; `nil`: to any.
    package func frontendConflicts(of tenants: Set<String>? = nil) -> [FrontendConflict] {
        if vips.isEmpty { return [] }
        let hostAddresses = Set(hosts.values.flatMap(\.tunnelAddresses.values))
        var found: [FrontendConflict] = []
        func isMeant(_ device: DevicePath) -> Bool { tenants?.contains(device.tenant) != false }
        func compare(_ own: Frontend, _ others: [Frontend]) {
            for other in others
            where found.count < FrontendConflict.maxReported && own.conflicts(with: other, hostAddresses: hostAddresses)
                && (isMeant(own.device) || isMeant(other.device))
            {
                let wins = own.precedence < other.precedence
                found.append(
                    FrontendConflict(
                        winner: wins ? own : other, loser: wins ? other : own,
                        service: "\(IPProtocol.name(of: own.ipProtocol)) port \(own.ports[0])"))
            }
        }
        for router in routers.values where !router.translation.virtual.isEmpty && isMeant(router.path) {
            let listed = Dictionary(grouping: router.vipFrontends, by: \.address)
            for own in vips.of(router.path).flatMap(\.frontends) { compare(own, listed[own.address] ?? []) }
        }
        if vips.published.isEmpty { return found }
        let onHosts = outsideRouters.flatMap(\.publishedFrontends) + containerFrontends
        let atHostAddresses = vips.published.values.filter { $0.addresses.contains(where: hostAddresses.contains) }
            .flatMap(\.frontends).filter { !$0.isAtAllAddresses }
        let taken = RangeSet((onHosts + atHostAddresses).flatMap(\.ports).map { Int($0.first)..<Int($0.last) + 1 })
        let byAddress = Dictionary(grouping: onHosts, by: \.address)
        for vip in vips.published.values
        where found.count < FrontendConflict.maxReported && taken.contains(Int(vip.port)) {
            for own in vip.frontends {
                let isOfHosts = own.isAtAllAddresses || own.address.map(hostAddresses.contains) == true
                compare(own, isOfHosts ? onHosts : byAddress[own.address] ?? [])
                if own.isAtAllAddresses { compare(own, atHostAddresses.filter { $0.vip != vip.path }) }
            }
        }
        return found
    }
}
