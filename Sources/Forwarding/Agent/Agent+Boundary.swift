// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Linux
import Synchronization
import Topology
import Wire

/// The host's boundary: the sources of tunnel packets, the interfaces that stay closed, and those that the host needs.
extension Agent {
    /// Puts new facts about the cluster's nodes in force. Call this before the first topology, too.
    @available(*, noasync)
    package func setCluster(_ view: ClusterView) {
        control.withLock { control in
            let old = exchange(&control.cluster, with: view)
            guard control.hasInherited, view != old else { return }
            limitTunnelSources(&control)
            guard view.own != old.own || view.peers != old.peers, surveyHost(&control) else { return }
            let changed = reconcileBindings(&control, allBindings(control), lost: [])
            if !changed.isEmpty { _ = publish(&control, changed: Set(changed.map(Tag.port))) }
        }
    }

    /// Why the host needs each of its vital interfaces, by name. Doesn't block.
    package var vitalInterfaces: [String: String] { vital.withLock { $0.reasons } }

    /// The interfaces that are closed to the host, each with the port that had it last, or an empty text.
    @available(*, noasync)
    package func closedInterfaces() -> [String: String] { control.withLock { $0.boundary.closed } }

    /// Rules of the boundary that aren't in force.
    package var boundaryProblems: [String] { control.withLock { $0.boundary.problems } }

    /// Tunnel packets that were dropped because their source is no host of the cluster.
    ///
    /// - Parameter statistics: has those that the datapath itself dropped.
    @available(*, noasync)
    package func strangers(_ statistics: DatapathStatistics) -> UInt64 {
        statistics.strangers &+ control.withLock { $0.boundary.strangers }
    }

    /// Gives a closed interface back to the host. Returns false if it wasn't closed.
    ///
    /// - Throws: a ``Problem`` if a port has the interface, or if there is no such interface.
    @available(*, noasync)
    package func release(interface: String) throws -> Bool {
        try control.withLock { control in
            if let path = control.interfaces.first(where: { $0.value == interface })?.key {
                throw Problem(
                    "\(interface) of \(host)", "is bound to \(path)",
                    remedy: "run selvage unbind \(path) --wait first")
            }
            guard interfaceExists(interface) else {
                throw Problem(
                    "\(interface) of \(host)", "does not exist", remedy: "selvage status lists closed interfaces")
            }
            return control.boundary.release(interface)
        }
    }

    /// Takes over the boundary that an earlier run left, before any port is opened.
    func inheritBoundary(_ control: inout Control) {
        var wanted: [String: String] = [:]
        for path in allBindings(control) {
            guard let interface = control.topology.ports[path]?.interface(on: host) else { continue }
            wanted[interface] = path.description
        }
        control.boundary.inherit(wanted: wanted, engine: datapath.kind, datapath: KernelDatapath.standardName)
    }

    /// Reads the host's links and routes. Returns whether the vital interfaces changed.
    @discardableResult
    func surveyHost(_ control: inout Control) -> Bool {
        let (own, peers) = control.cluster.lifelines(of: host, in: control.topology)
        control.boundary.survey(own: own, peers: peers)
        let found = control.boundary.vital
        return vital.withLock { exchange(&$0, with: found) } != found
    }

    /// Has both engines drop tunnel packets that come from no host of the cluster.
    func limitTunnelSources(_ control: inout Control) {
        let sources = control.cluster.tunnelSources(at: host, in: control.topology)
        datapath.setTunnelSources(sources)
        control.boundary.setTunnels(datapath.tunnelInterfaces, sources: sources)
    }
}
