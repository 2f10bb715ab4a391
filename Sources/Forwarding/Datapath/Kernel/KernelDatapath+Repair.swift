// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization

extension KernelDatapath {
    package var repairTriggers: [Int32] { [monitor?.descriptor, chains.descriptor].compactMap(\.self) }

    /// Makes the datapath again if another program removed it, and finds ports that were detached from it.
    package func repair(linksChanged: Bool) -> HostDamage {
        state.withLock { state in
            var damage = HostDamage()
            let authors = chains.authors()
            state.removers.formUnion(monitor?.removers(of: name) ?? [])
            guard !state.threads.isEmpty else { return damage }
            if let report = reportLoss(&state) { damage.reports.append(report) }
            if let report = encryption.repair() { damage.reports.append(report) }
            damage.note(shaper.change())
            let isSuspect =
                !authors.isEmpty || !state.removers.isEmpty || !state.taken.isEmpty
                || linksChanged && mayHaveLostPort(&state)
            guard state.audits.isDue(ports: state.ports.count, force: isSuspect, now: monotonicNanoseconds()) else {
                return damage
            }
            guard let attached = attachedPorts(&state, &damage) else { return damage }
            let interfaces = state.ports.map { (PortNumber($0.key), $0.value.interface) }
            let inventory = HostInventory(Dictionary(uniqueKeysWithValues: interfaces))
            let found = HostInventory.Findings(attached: attached, chains: chains.chains())
            if !linksChanged, inventory.isIntact(found) { return damage }
            let links = DroppedErrors.attempt("the datapath isn't repaired") { try LinkCache.table() }
            guard let links else { return damage }
            let repairs = inventory.repairs(found, LinkStack(table: links))
            if let report = chains.apply(repairs.chains, authors: authors).report { damage.reports.append(report) }
            damage.lostPorts = repairs.lost
            // Tunnel interfaces stay, for the ports that replace the lost ones.
            for port in repairs.lost { state.ports[port.value] = nil }
            if !damage.lostMeters { state.taken = repairs.taken }
            return damage
        }
    }

    /// A port's interface has the datapath as its master, so the kernel announces its loss as a change of that link.
    private func mayHaveLostPort(_ state: inout State) -> Bool {
        guard let changed = state.audits.changedLinks(), let links = try? LinkCache.table() else { return true }
        return state.ports.values.contains { port in
            guard changed.contains(port.interface.index) else { return false }
            let link = links[port.interface.index]
            return port.interface.isOwn || link?.name != port.interface.name || link?.master != links[name]?.index
        }
    }

    /// Ports that are in the datapath; `nil` if they can't be read. Makes the datapath again if it is gone.
    private func attachedPorts(_ state: inout State, _ damage: inout HostDamage) -> Set<PortNumber>? {
        // A datapath that is being removed loses its ports first. So report lost ports at the next check, if the datapath still exists.
        defer { state.taken = [] }
        do {
            let ports = try control.ports().filter { state.ports[$0.number]?.interface.name == $0.name }
            if !state.taken.isEmpty {
                let names = HostReport.list(state.taken)
                damage.reports.append(
                    HostReport(
                        .ports, "ports that another program removed from the kernel datapath were restored: \(names)"))
            }
            return Set(ports.map { PortNumber($0.number) })
        } catch let error as SystemError where error.code == ENODEV {
            damage.lostMeters = true
            do {
                try reopen()
                state.loss = Loss()
            } catch { state.loss = Loss(failure: "\(error)") }
            return []
        } catch { return nil }
    }

    /// Reports that the datapath was removed, one check after its repair: the name of the program that did it takes a while to find.
    private func reportLoss(_ state: inout State) -> HostReport? {
        guard let loss = state.loss else { return nil }
        let authors = DatapathMonitor.names(of: state.removers)
        (state.loss, state.removers) = (nil, [])
        return HostReport(
            .datapath,
            HostReport.authors(authors)
                + " removed the kernel datapath \(name), which disconnected all workloads on this host: "
                + (loss.failure
                    ?? """
                    it was recreated. The Open vSwitch daemon removes it whenever it starts \
                    with a bridge in this network namespace
                    """)
        )
    }
}
