// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Linux
import Log
import Machines
import Netlink
import Synchronization
import Topology
import Wire

/// Bindings of ports to interfaces of this host. They follow the topology, as far as the interfaces exist.
extension Agent {
    /// Ports that are bound, should be, or failed to be.
    func allBindings(_ control: borrowing Control) -> Set<PortPath> {
        Set(control.topology.ports.bound(to: host).values.flatMap(\.self)).union(control.numbers.keys).union(
            control.problems.keys
        ).union(control.topology.ports.moving)
    }

    /// Binds and unbinds ports to match the topology and the host's interfaces. Returns the ports that changed.
    ///
    /// - Parameter lost: datapath ports that no longer carry traffic, because their interfaces were replaced.
    func reconcileBindings(
        _ control: inout Control, _ paths: Set<PortPath>, lost: Set<PortNumber>
    ) -> [PortPath] {
        let (unbound, coming) = releaseBindings(&control, paths, lost: lost)
        return unbound + openBindings(&control, coming)
    }

    /// Unbinds ports from interfaces that they no longer belong to. Returns these ports, and the ports to bind.
    func releaseBindings(
        _ control: inout Control, _ concerned: Set<PortPath>, lost: Set<PortNumber>
    ) -> (unbound: [PortPath], coming: [(path: PortPath, interface: String)]) {
        let paths = concerned.union(control.lingering.keys)
        var wanted: [PortPath: String] = [:]
        var refused: [PortPath: String] = [:]
        for path in paths {
            // The interface that a machine is about to move to is opened too, so that its first frame passes.
            guard let interface = control.topology.ports[path]?.interface(on: host) else { continue }
            if let reason = control.boundary.vital.reasons[interface] {
                refused[path] = "\(interface) \(reason), so it can't be bound: \(VitalInterfaces.remedy)"
            } else {
                wanted[path] = interface
            }
        }
        var changed: [PortPath] = []
        var leaving: [PortPath: PortNumber] = [:]
        let now = monotonicNanoseconds()
        let wantedInterfaces = Set(wanted.values)
        // Unbind first: another port may need the interface.
        for path in paths {
            guard let number = control.numbers[path] else { continue }
            let interface = control.interfaces[path] ?? ""
            let isThere = !lost.contains(number) && interfaceExists(interface)
            if wanted[path] == interface, isThere {
                control.lingering[path] = nil
                continue
            }
            if isThere, !wantedInterfaces.contains(interface), isElsewhere(path, control.topology),
                control.lingering[path, default: now &+ AgentLimits.lingerNanoseconds] > now
            {
                if control.lingering[path] == nil {
                    control.lingering[path] = now &+ AgentLimits.lingerNanoseconds
                    changed.append(path)
                }
                continue
            }
            control.lingering[path] = nil
            leaving[path] = number
        }
        if !leaving.isEmpty {
            let names = Set(leaving.keys.map(\.description))
            control.boundary.unbind(where: names.contains)
        }
        for (path, number) in leaving {
            removePort(number)
            Log.ports.debug(
                "port unbound", metadata: path.logFields(["interface": "\(control.interfaces[path] ?? "")"]))
            control.numbers[path] = nil
            control.interfaces[path] = nil
            changed.append(path)
        }
        for path in paths where wanted[path] == nil { setProblem(refused[path], of: path, &control) }
        var coming: [(path: PortPath, interface: String)] = []
        for (path, interface) in wanted where control.numbers[path] == nil {
            if !interfaceExists(interface) {
                setProblem("interface \(interface) does not exist", of: path, &control)
            } else if control.topology.ports[path].map({ Self.isStranger(interface, at: $0) }) == true {
                setProblem("interface \(interface) isn't the one that was connected", of: path, &control)
            } else {
                coming.append((path, interface))
            }
        }
        // If the datapath runs out of ports, machines get theirs before health checks do.
        let isMonitor = { [ports = control.topology.ports] (path: PortPath) in ports[path]?.isMonitor == true }
        return (changed, coming.filter { !isMonitor($0.path) } + coming.filter { isMonitor($0.path) })
    }

    /// Hypervisors reuse names such as vnet0, so a port that ends with its interface takes only a marked one.
    private static func isStranger(_ interface: String, at port: Port) -> Bool {
        guard port.keep == 0, !PortCollector.isContainerName(interface) else { return false }
        return (try? RouteNetlink().link(named: interface))?.alias != PortCollector.alias
    }

    /// Binds the ports that couldn't be bound, after a change that the kernel may not announce.
    @available(*, noasync)
    package func retryBindings() {
        control.withLock { control in
            let changed = Set(reconcileBindings(&control, Set(control.problems.keys), lost: []).map(Tag.port))
            if !changed.isEmpty { _ = publish(&control, changed: changed.union(readInterfaceMTUs(&control))) }
        }
    }

    func openBindings(
        _ control: inout Control, _ coming: [(path: PortPath, interface: String)]
    ) -> [PortPath] {
        var changed: [PortPath] = []
        var bound: [(interface: String, port: String, isGuarded: Bool)] = []
        for (port, result) in zip(coming, datapath.addPorts(coming.map { .interface($0.interface) })) {
            switch result {
            case .success(let number):
                control.numbers[port.path] = number
                control.interfaces[port.path] = port.interface
                control.problems[port.path] = nil
                changed.append(port.path)
                Log.ports.debug("port bound", metadata: port.path.logFields(["interface": "\(port.interface)"]))
                bound.append((port.interface, port.path.description, datapath.isGuarded(number)))
            case .failure(let error): setProblem("\(error)", of: port.path, &control)
            }
        }
        control.boundary.bind(bound)
        return changed
    }

    private func setProblem(_ problem: String?, of path: PortPath, _ control: inout Control) {
        guard exchange(&control.problems[path], with: problem) != problem, let problem else { return }
        Log.ports.debug("port not bound", metadata: path.logFields(["reason": "\(problem)"]))
    }

    private func isElsewhere(_ path: PortPath, _ topology: Topology) -> Bool {
        guard case .exterior(let other, _)? = topology.ports[path]?.attachment else { return false }
        return other != host
    }

    /// Unbinds the ports that moved to another host ``AgentLimits/lingerNanoseconds`` ago.
    ///
    /// - Returns: when to call again, monotonic nanoseconds; `nil` when there are none left.
    @available(*, noasync)
    package func endLingering() -> UInt64? {
        control.withLock { control in
            guard let first = control.lingering.values.min() else { return nil }
            if first > monotonicNanoseconds() { return first }
            let changed = Set(reconcileBindings(&control, [], lost: []).map(Tag.port))
            if !changed.isEmpty { _ = publish(&control, changed: changed) }
            return control.lingering.values.min()
        }
    }
}
