// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink

/// Repairs the nftables chains that keep frames of bound interfaces from the host's own stack, and finds out who changed them.
///
/// Belongs to one thread at a time.
package struct ChainKeeper: Sendable {
    /// Chains to make, and chains to remove.
    package struct Repairs: Sendable, Equatable {
        /// Interfaces that need a new chain, with the VLANs that pass it.
        package var closing: [String: Set<VLANTag>] = [:]
        /// Interfaces in ``closing`` whose chain another program removed or changed.
        package var opened: [String] = []
        /// Interfaces with a chain that no port needs.
        package var unwanted: [String] = []

        package init() {}
    }

    private let ingress: IngressGuard?
    private let monitor: RuleMonitor?
    /// Readable after a change of nftables rules; `nil` if the kernel doesn't report changes.
    package var descriptor: Int32? { monitor?.descriptor }

    /// Longest time from a change to the kernel's notification, milliseconds.
    private static let latestNews: Int32 = 50

    package init() { (ingress, monitor) = (try? IngressGuard(), try? RuleMonitor()) }

    /// Existing chains by interface; `nil` if they can't be read.
    package func chains() -> [String: IngressGuard.Chain]? { try? ingress?.chains() }

    /// Names of the programs that changed rules since the last call.
    package func authors() -> Set<String> { monitor?.authors() ?? [] }

    /// Makes and removes chains.
    ///
    /// - Parameter authors: programs that changed rules since the last check.
    /// - Returns: why interfaces are still open to the host's stack, by name, and a report for the operator.
    package func apply(
        _ repairs: Repairs, authors: Set<String>
    ) -> (failures: [String: String], report: HostReport?) {
        guard let ingress else { return ([:], nil) }
        var failures: [String: String] = [:]
        for (name, vlans) in repairs.closing {
            do { try ingress.close(name, except: vlans) } catch let error as SystemError where error.code == EOPNOTSUPP
            {
                // The kernel doesn't support such chains, so the other interfaces would fail too.
                failures = repairs.closing.mapValues { _ in "\(error)" }
                break
            } catch { failures[name] = "\(error)" }
        }
        if !repairs.unwanted.isEmpty {
            do { try ingress.open(repairs.unwanted) } catch let error as SystemError where error.code == ENOENT {
                // One chain was gone already, so none was removed. The next check removes the others.
            } catch {
                let names = HostReport.list(repairs.unwanted)
                return (failures, HostReport(.chains, "this host drops all frames received on \(names): \(error)"))
            }
        }
        if repairs.opened.isEmpty { return (failures, nil) }
        let failure = repairs.opened.compactMap { failures[$0] }.first
        return (
            failures,
            HostReport(
                .chains,
                HostReport.authors(authors.isEmpty ? lateAuthors() : authors)
                    + " removed the nftables chains that isolate workloads from the host's network stack, on "
                    + HostReport.list(repairs.opened) + ": "
                    + (failure ?? "they were restored. Rulesets that begin with \"flush ruleset\" remove them each time")
            )
        )
    }

    /// Programs that changed rules, from a notification that may arrive later than the change was found.
    private func lateAuthors() -> Set<String> {
        guard let monitor else { return [] }
        waitReadable(monitor.descriptor, timeoutMilliseconds: Self.latestNews)
        return monitor.authors()
    }
}
