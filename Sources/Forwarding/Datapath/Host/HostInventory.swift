// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink

/// Resources that a datapath has on its host. Comparing them with what exists shows what to repair, and what other programs did.
/// The kernel's notifications only trigger the comparison and name the programs, so lost notifications do no harm.
package struct HostInventory: Sendable {
    /// The interface of a port.
    package struct PortInterface: Sendable, Equatable {
        package var name: String
        /// Index of the interface when the port was opened. Another interface may have the name by now.
        package var index: Int32
        /// Whether the datapath made the interface, as for tunnels.
        package var isOwn = false
        /// Whether a chain must keep frames received on the interface from the host's own stack.
        package var isGuarded = false
        /// VLANs that the chain lets pass; `nil` if the chain couldn't be made.
        package var passing: Set<VLANTag>?

        package init(
            _ name: String, index: Int32, isOwn: Bool = false, isGuarded: Bool = false, passing: Set<VLANTag>? = nil
        ) {
            (self.name, self.index, self.isOwn) = (name, index, isOwn)
            (self.isGuarded, self.passing) = (isGuarded, passing)
        }
    }

    /// Resources that exist on the host.
    package struct Findings: Sendable {
        /// Ports that still receive frames from their interface.
        package var attached: Set<PortNumber>
        /// Chains by interface; `nil` if they can't be read.
        package var chains: [String: IngressGuard.Chain]?

        package init(attached: Set<PortNumber>, chains: [String: IngressGuard.Chain]?) {
            (self.attached, self.chains) = (attached, chains)
        }
    }

    /// Resources to make again, and resources to remove.
    package struct Repairs: Sendable, Equatable {
        /// Ports to open again.
        package var lost: Set<PortNumber> = []
        /// Interfaces of lost ports that another program detached from the datapath, and tunnel interfaces that it removed. Other
        /// interfaces may be removed or replaced at any time, so they aren't reported.
        package var taken: [String] = []
        package var chains = ChainKeeper.Repairs()

        package init() {}
    }

    package var interfaces: [PortNumber: PortInterface]

    package init(_ interfaces: [PortNumber: PortInterface]) { self.interfaces = interfaces }

    /// Whether exactly the expected resources exist. Cheaper than ``repairs(_:_:)``, but doesn't notice changed links.
    package func isIntact(_ found: Findings) -> Bool {
        guard interfaces.keys.allSatisfy(found.attached.contains) else { return false }
        guard let chains = found.chains else { return true }
        return !interfaces.values.contains { $0.isGuarded && $0.passing == nil } && chains == expectedChains
    }

    var expectedChains: [String: IngressGuard.Chain] {
        var expected: [String: IngressGuard.Chain] = [:]
        for interface in interfaces.values where interface.isGuarded {
            guard let passing = interface.passing else { continue }
            expected[interface.name] = IngressGuard.Chain(rules: passing.count)
        }
        return expected
    }

    /// Compares the inventory with the host.
    ///
    /// - Parameters:
    ///   - found: the resources that exist.
    ///   - links: the host's links, read after `found`. If a port was missing and its interface exists, only the port was removed.
    package func repairs(_ found: Findings, _ links: LinkStack) -> Repairs {
        var repairs = Repairs()
        for (number, interface) in interfaces {
            let link = links[interface.name]
            let isHere = link?.index == interface.index && (!interface.isOwn || link?.isUp == true)
            guard isHere, found.attached.contains(number) else {
                repairs.lost.insert(number)
                if isHere || interface.isOwn { repairs.taken.append(interface.name) }
                continue
            }
            guard interface.isGuarded, let chains = found.chains else { continue }
            let vlans = links.vlans(on: interface.name)
            let isClosed = chains[interface.name] == IngressGuard.Chain(rules: interface.passing?.count ?? 0)
            if !isClosed || interface.passing != vlans { repairs.chains.closing[interface.name] = vlans }
            if !isClosed, interface.passing != nil { repairs.chains.opened.append(interface.name) }
        }
        // Chains of lost ports aren't listed: opening a port again replaces its chain.
        let guarded = Set(interfaces.values.filter(\.isGuarded).map(\.name))
        repairs.chains.unwanted = (found.chains ?? [:]).keys.filter { !guarded.contains($0) }.sorted()
        return repairs
    }
}
