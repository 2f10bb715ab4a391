// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization

extension UserspaceDatapath {
    package var repairTriggers: [Int32] { [chains.descriptor].compactMap(\.self) }

    /// Restores the chains that close interfaces to the host's stack, and finds ports whose interfaces were replaced.
    package func repair(linksChanged: Bool) -> HostDamage {
        var damage = HostDamage()
        let authors = chains.authors()
        let (isRunning, ports) = state.withLock { (!$0.threads.isEmpty, $0.ports) }
        // After `stop()`, the interfaces belong to a stand-in or to the next node.
        guard isRunning else { return damage }
        damage.note(shaper.change())
        let isAudit = state.withLock {
            $0.audits.isDue(ports: ports.count, force: !authors.isEmpty, now: monotonicNanoseconds())
        }
        guard isAudit || linksChanged else { return damage }
        let changed = linksChanged ? state.withLock { $0.audits.changedLinks() } : nil
        let inventory = HostInventory(
            ports.compactMapValues {
                $0.interface.flatMap { isAudit || changed?.contains($0.index) != false ? $0 : nil }
            })
        let attached = inventory.interfaces.filter { number, interface in
            ports[number]?.descriptors.first.map { interfaceIndex(of: $0.number) } == interface.index
        }
        let found = HostInventory.Findings(
            attached: Set(attached.keys), chains: isAudit ? chains.chains() : inventory.expectedChains)
        if !linksChanged, inventory.isIntact(found) { return damage }
        let links = DroppedErrors.attempt("the datapath isn't repaired") { try LinkCache.table() }
        guard let links else { return damage }
        let repairs = inventory.repairs(found, LinkStack(table: links))
        let (failures, report) = chains.apply(repairs.chains, authors: authors)
        state.withLock { state in
            for (number, port) in state.ports {
                guard let name = port.interface?.name, let vlans = repairs.chains.closing[name] else { continue }
                state.ports[number]?.interface?.passing = failures[name] == nil ? vlans : nil
                state.ports[number]?.warning = failures[name].map(Self.warning(ofOpen:))
            }
        }
        damage.lostPorts = repairs.lost
        if let report { damage.reports.append(report) }
        return damage
    }

    /// Warning for a port whose interface couldn't be closed to the host's stack.
    static func warning(ofOpen reason: String) -> String {
        "nftables doesn't isolate it from the host's network stack: \(reason)"
    }
}

/// Index of the interface that a packet socket is bound to. It is -1 after that interface was removed, even if another one has its
/// name and index.
private func interfaceIndex(of socket: Int32) -> Int32 {
    var address = sockaddr_storage()
    var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
    let result = withUnsafeMutablePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(socket, $0, &length) }
    }
    // struct sockaddr_ll: family and protocol, 2 bytes each, then the index.
    return result < 0 ? -1 : withUnsafeBytes(of: address) { $0.loadUnaligned(fromByteOffset: 4, as: Int32.self) }
}
