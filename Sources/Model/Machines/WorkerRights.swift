// SPDX-License-Identifier: Apache-2.0
import Topology

/// The changes of the topology that a worker may make: its own tunnel addresses, and the ports of its own workloads.
///
/// Each check copies the permitted fields to the old object and compares the rest. So a new field is reserved to voters until
/// it is listed here.
package struct WorkerRights {
    /// An object before and after a change; `nil` where it doesn't exist.
    package typealias Change = (old: TopologyObject?, new: TopologyObject?)

    private let host: Host
    private let isRunning: (_ host: String) -> Bool

    /// - Parameter isRunning: whether another host's node is up. A VM's port moves only with that node's consent.
    package init(of host: String, in topology: Topology, isRunning: @escaping (String) -> Bool) {
        self.host = topology.hosts[host] ?? Host(name: host)
        self.isRunning = isRunning
    }

    /// The problem of any change that is reserved to voters.
    package static func reserved(_ subject: some CustomStringConvertible) -> Problem {
        Problem(
            subject, "only voters may make this change, and this node is a worker",
            remedy: "use a voter instead: selvage cluster list shows them")
    }

    /// The problem of the first change that the worker may not make; `nil` if it may make all.
    package func problem(of changes: [Change]) -> Problem? {
        let deleted = changes.compactMap { $0.new == nil ? $0.old?.as(Port.self) : nil }
        for (old, new) in changes {
            guard let key = (old ?? new)?.key, !allows(old, new, deleted: deleted) else { continue }
            guard let port = new?.as(Port.self), port.interface(on: host.name) != nil, !isGranted(port), !port.isOfPod
            else { return Self.reserved(key.label) }
            let tenant = port.path.device.tenant
            return Problem(
                key.label, "only voters may make this change, because this worker isn't granted tenant \(tenant)",
                remedy: "on a voter, run: selvage add host \(host.name) tenants \(tenant)")
        }
        return nil
    }

    private func allows(_ old: TopologyObject?, _ new: TopologyObject?, deleted: [Port]) -> Bool {
        if let new = new?.as(Host.self) { return old != nil && isRenumbering(new) }
        switch (old?.as(Port.self), new?.as(Port.self)) {
        case (let old?, let new?):
            // A new workload may replace the port that an earlier one has left under the same name.
            let isReplacement = old.isOfRuntime && mayCreate(new, renaming: deleted)
            return isMigrationOffer(old, new) || mayUse(old) && (mayChange(old, to: new) || isReplacement)
        case (let old?, nil): return mayUse(old) && old.isOfRuntime
        case (nil, let new?): return mayCreate(new, renaming: deleted)
        case (nil, nil): return false
        }
    }

    private func isRenumbering(_ new: Host) -> Bool {
        var expected = host
        expected.tunnelAddresses = new.tunnelAddresses
        return expected == new
            && new.tunnelAddresses.keys.allSatisfy { $0 == "default" || host.tunnelAddresses[$0] != nil }
    }

    private func isGranted(_ port: Port) -> Bool { host.isGranted(port.path.device.tenant) }

    /// Whether a port is this host's, or free for it to take.
    private func mayUse(_ port: Port) -> Bool {
        guard port.isOfPlainWorkload else { return false }
        if port.host == host.name { return true }
        if port.isOfPod { return port.scheduledOn == host.name }
        guard let other = port.host else { return isGranted(port) }
        let isAwaited = port.next?.host == host.name
        // A worker can set `next` itself only on a VM's port, so on any other port a voter has set it.
        return port.isOfVM ? !isRunning(other) && (isAwaited || isGranted(port)) : isAwaited
    }

    /// Whether the change only announces that a VM is migrating here, or withdraws that.
    private func isMigrationOffer(_ old: Port, _ new: Port) -> Bool {
        let mayOffer = old.isOfPlainWorkload && old.isOfVM && isGranted(old) && new.next?.host == host.name
        let wasAwaited = old.next?.host == host.name && (new.next == nil || new.next?.host == host.name)
        var expected = old
        (expected.next, expected.tunnelKey) = (new.next, new.tunnelKey)
        if new.keep == nil { expected.keep = nil }
        return old.host != nil && (mayOffer || wasAwaited) && expected == new
    }

    private func mayChange(_ old: Port, to new: Port) -> Bool {
        guard new.peer == nil, new.next == nil || new.next == old.next else { return false }
        if new.host != nil, new.host != host.name {
            // A hand-over must open no further ports on the other host.
            guard new.binding == old.next, new.published == old.published else { return false }
        }
        return differsOnlyInOwnFields(new, from: old)
    }

    private func mayCreate(_ port: Port, renaming deleted: [Port]) -> Bool {
        guard isGranted(port), port.isOfRuntime, port.host == host.name, port.next == nil else { return false }
        var blank = Port(path: port.path, kind: .bridge)
        blank.owner = port.owner
        return ([blank] + deleted.filter { $0.path.device == port.path.device }).contains { former in
            var former = former
            former.path = port.path
            return differsOnlyInOwnFields(port, from: former)
        }
    }

    private func differsOnlyInOwnFields(_ new: Port, from old: Port) -> Bool {
        var expected = old
        (expected.attachment, expected.next, expected.keep) = (new.attachment, new.next, new.keep)
        (expected.published, expected.container, expected.tunnelKey) = (new.published, new.container, new.tunnelKey)
        if old.macOrigin != .configured { (expected.mac, expected.learnedAt) = (new.mac, new.learnedAt) }
        if var guest = old.guest {
            (guest.interface, guest.deletedAt) = (new.guest?.interface, new.guest?.deletedAt)
            expected.guest = guest
        }
        if isGranted(old), old.isOfRuntime, new.isOfRuntime {
            expected.copyDeclarableSettings(from: new)
            (expected.mac, expected.learnedAt, expected.owner) = (new.mac, new.learnedAt, new.owner)
            (expected.guest, expected.hostRoutes) = (new.guest, new.hostRoutes)
            (expected.workloadName, expected.undeclared) = (new.workloadName, new.undeclared)
        }
        return expected == new
    }
}

extension Port {
    /// Whether it leads to one workload, and not to another device or an external network.
    fileprivate var isOfPlainWorkload: Bool {
        switch role {
        case .workload, .hostAttachment: kind == .bridge
        case .link, .segment, .vxlan, .sharedNIC, .uplink, .daemon, .hostEgress, .monitor, .routerInterface: false
        }
    }

    fileprivate var isOfPod: Bool { owner == KubernetesCluster.owner }

    fileprivate var isOfVM: Bool { !isOfPod && (guest != nil || uuid != nil) }

    /// Whether a host has made the port, for a container, a guest or itself.
    fileprivate var isOfRuntime: Bool {
        owner != nil && manager == owner && !isOfPod && uuid == nil && ownership.origin == nil
    }
}
