// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import Endpoints
import HostStack
import Hypervisors
import Linux
import Log
import Machines
import Netlink
import Store
import Synchronization
import Topology

/// Keeps a Linux bridge for each `hostBridge`, and gives the guests that hypervisors plug into it their ports.
final class HostBridgeService: NodeService {
    static let remedy = "choose a name that no host uses; Selvage creates the bridge"

    fileprivate let name: String
    fileprivate let replica: Replica
    fileprivate let thread: SerialThread
    fileprivate let initialPlanner: GuestPorts
    private let writer: Mutex<HostBridgeWriter>

    init(name: String, replica: Replica) throws {
        (self.name, self.replica) = (name, replica)
        thread = try SerialThread("sel-guests")
        initialPlanner = GuestPorts(host: name, stored: replica.state.topology)
        writer = Mutex(try HostBridgeWriter())
    }

    /// The bridges must exist when the node reports that it is ready, because hypervisors then start their guests.
    func start() {
        guard case let topology = replica.state.topology,
            topology.bridges.values.contains(where: { $0.hostBridge != nil })
        else { return }
        _ = DroppedErrors.attempt("can't create host bridges yet") { try writeBridges(of: topology) }
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.hostBridgeRefusals) { [self] names, _ in try await refusals(of: names) }
    }

    func stop() { thread.finish() }

    var controllers: [Controller] {
        [
            Controller(
                "host-bridges", on: [.linksChanged, .topologyChanged, .rulesChanged, .clusterChanged],
                reconciler: GuestReconciler(self)
            )
            .with(cooldown: .fixed(.milliseconds(50)))
        ]
    }

    /// The reasons why some names can't be host bridges here.
    func refusals(of names: [String]) async throws -> [String: String] {
        let survey = try await thread.run { try HostBridgeSurvey(RouteNetlink()) }
        return names.reduce(into: [:]) { $0[$1] = survey.refusal(of: $1) }
    }

    /// Returns the guests' interfaces in the bridges, and the host's links.
    fileprivate func writeBridges(of topology: Topology) throws -> (Set<BridgeMember>, HostBridgeSurvey, [Alarm]) {
        let survey = try writer.withLock { try $0.survey() }
        var (mtus, members, alarms): ([String: Int], Set<BridgeMember>, [Alarm]) = ([:], [], [])
        for bridge in topology.bridges.values where topology.forwards(name) {
            guard let linux = bridge.hostBridge else { continue }
            if let reason = survey.refusal(of: linux) {
                alarms.append(
                    Alarm(
                        .hostBridge, about: linux, "\(linux) \(reason), so it isn't connected to \(bridge.path)",
                        remedy: Self.remedy))
                continue
            }
            mtus[linux] = topology.mtu(of: bridge)
            // An interface that an operator has bound keeps its port.
            for link in survey.members(of: linux)
            where topology.port(at: HostInterface(host: name, interface: link.name)) == nil {
                if survey.leadsToGuest(link), HostInterface.isValid(link.name) {
                    members.insert(BridgeMember(bridge: linux, name: link.name, index: link.index))
                } else {
                    let remedy = "take it out of the bridge; selvage attach connects the host, and selvage bind a NIC"
                    alarms.append(
                        Alarm(
                            .hostBridge, about: link.name, "\(link.name) in \(linux) isn't a guest's interface",
                            remedy: remedy))
                }
            }
        }
        alarms += writer.withLock { [mtus] in $0.writeBridges(mtus, survey) }.map {
            Alarm(.hostBridge, about: $0, $1, remedy: "load the kernel module bridge")
        }
        return (members, survey, alarms)
    }

    fileprivate func writeRelays(_ relays: Set<GuestRelay>) throws -> [Alarm] {
        try writer.withLock { $0.writeRelays(relays, try $0.survey()) }.map {
            Alarm(
                .hostBridge, about: $0, "\($0) isn't connected: \($1)",
                remedy: "the kernel needs nft_fwd_netdev, sch_ingress, cls_bpf and act_mirred")
        }
    }
}

private struct GuestReconciler: Reconciler {
    /// A refused step is tried again after this time. The log stores its refusals too.
    private static let retrySeconds = 2.0

    let service: HostBridgeService
    var tracker: GuestTracker
    var planner: GuestPorts
    var refused: [(step: GuestPorts.Step, alarm: Alarm, until: Double)] = []
    /// The bridges that have ports of guests; `nil` before the first pass.
    var populated: Set<DevicePath>?
    var hasOwnLinks = true

    init(_ service: HostBridgeService) {
        self.service = service
        tracker = GuestTracker(hostMark: "\(service.name) \(InterfaceMark("lo")?.value ?? 0)")
        planner = service.initialPlanner
    }

    private var now: Double { Double(monotonicNanoseconds()) / 1e9 }

    mutating func reconcile(_ pass: inout Pass) async throws {
        let (service, topology) = (service, service.replica.localState.topology)
        let ports = guestPorts(in: topology)
        guard hasOwnLinks || !ports.isEmpty || topology.bridges.values.contains(where: { $0.hostBridge != nil }) else {
            return service.replica.alarms.set(.hostBridge, [])
        }
        let (members, survey, bridgeAlarms) = try await service.thread.run { try service.writeBridges(of: topology) }
        hasOwnLinks = survey.hasOwnLinks || topology.bridges.values.contains { $0.hostBridge != nil }
        let relays = Dictionary(grouping: survey.relays, by: \.guestIndex)
        tracker.see(members, now: now) { [self] in relays[$0.index]?.first.flatMap { port(of: $0, in: topology) } }
        // Before anything that may wait: an unplugged interface may be in another bridge already.
        var relayAlarms = try await writeRelays(topology)
        let needsInventory =
            !members.isEmpty || ports.contains { $0.host == nil || $0.interface(on: service.name) != nil }
        if needsInventory, now >= tracker.nextPoll {
            let before = tracker.plugged
            let inventory = try await GuestInventory.read(host: service.name, on: service.thread)
            tracker.identify(by: inventory.completed(by: ports, on: service.name), now: now)
            if tracker.plugged != before { relayAlarms = try await writeRelays(topology) }
        }
        // A pair that can't be finished is created and removed in each pass, which triggers the next.
        if !relayAlarms.isEmpty { pass.cooldown = .fixed(.seconds(1)) }
        defer {
            service.replica.alarms.set(.hostBridge, bridgeAlarms + relayAlarms + identityAlarms + refused.map(\.alarm))
        }
        let nodes = service.replica.withState { Set($0.nodes.values.map(\.name)) }
        planner.canDeclare = service.replica.withState { [id = service.replica.id] in
            !$0.needsMigration && !$0.isWorker(id)
        }
        try await store(
            planner.steps(
                tracker, ports: ports, in: topology, nodes: nodes, now: now, timeOfDay: service.replica.timeOfDay.now))
        if service.replica.agreement.leader == nil {
            pass.period = .seconds(Self.retrySeconds)
        } else {
            pass.period = nil
        }
        let due = [needsInventory ? tracker.nextPoll : nil, planner.nextRelease, refused.map(\.until).min()].compactMap(
            \.self)
        pass.deadline = due.min().map { pass.now + .seconds(max(0.05, $0 - now)) }
    }

    /// Visits other bridges only at the start and after a rename: they may have 100,000 ports.
    private mutating func guestPorts(in topology: Topology) -> [Port] {
        let known = populated.flatMap { $0.allSatisfy { topology.bridges[$0] != nil } ? $0 : nil }
        let bridges = topology.bridges.values.filter { $0.hostBridge != nil || known?.contains($0.path) ?? true }
        let ports = bridges.flatMap { topology.ports.ports(of: $0.path).filter { $0.guest != nil } }
        populated = Set(ports.map(\.path.device))
        return ports
    }

    private func port(of relay: GuestRelay, in topology: Topology) -> Port? {
        topology.port(at: HostInterface(host: service.name, interface: relay.boundName))
    }

    private func writeRelays(_ topology: Topology) async throws -> [Alarm] {
        // A relay's name is only a hash, and a Linux bridge can pass to another tenant.
        let safe = tracker.plugged.filter { plugged in
            guard let port = port(of: plugged.relay, in: topology) else { return true }
            return port.guest?.id == plugged.nic.id
                && topology.bridges[port.path.device]?.hostBridge == plugged.member.bridge
        }
        return try await service.thread.run { [service] in try service.writeRelays(Set(safe.map(\.relay))) }
    }

    private mutating func store(_ steps: [GuestPorts.Step]) async throws {
        let start = now
        // A stopped guest's port stays bound without quorum, so that the guest can start again.
        let hasLeader = service.replica.agreement.leader != nil
        let steps = steps.filter { if case .connect = $0 { true } else { hasLeader } }
        refused.removeAll { !steps.contains($0.step) || $0.until <= start }
        for step in steps where !refused.contains(where: { $0.step == step }) {
            do {
                let changes = try await service.replica.editLocalPorts(isPresent: interfaceExists) { [planner] edit in
                    try planner.perform(step, in: &edit)
                    return edit.changed.map {
                        (old: edit.base[$0]?.as(Port.self), new: edit.topology[$0]?.as(Port.self))
                    }
                }
                planner.noteDone(step)
                for (old, new) in changes where old?.host != new?.host || new == nil {
                    let event = new == nil ? "deleted" : new?.host == nil ? "released" : "connected"
                    Log.ports.info("guest port \(event)", metadata: (new ?? old)?.path.logFields())
                }
            } catch StoreRefusal.noQuorum(let why) {
                // The other guests may only need to be reattached.
                let error = MachineError(.conflict, "no quorum", why, "start the other nodes")
                refused.append((step, Self.alarm(step, APIError(error)), now + Self.retrySeconds))
            } catch  where !(error is StoreRefusal) {
                refused.append((step, Self.alarm(step, APIError(error)), now + Self.retrySeconds))
            }
        }
    }

    private static func alarm(_ step: GuestPorts.Step, _ error: APIError) -> Alarm {
        let remedy = error.problems.first?.remedy ?? "see the node's log"
        switch step {
        case .connect(let plugged, _):
            let guest = plugged.member.name + (plugged.nic.name.map { " of \($0)" } ?? "")
            return Alarm(.hostBridge, about: plugged.member.name, "\(guest) gets no port: \(error)", remedy: remedy)
        case .declare(let path):
            return Alarm(
                .hostBridge, about: "\(path)", "the settings of \(path) can't be exported: \(error)", remedy: remedy)
        case .release(let path), .review(let path):
            return Alarm(
                .hostBridge, about: "\(path)", "\(path) can't be released although its guest is gone: \(error)",
                remedy: remedy)
        }
    }

    private var identityAlarms: [Alarm] {
        let failure = tracker.inventory.failures.min { $0.key.rawValue < $1.key.rawValue }
        let reason =
            failure.map { "\($0) can't be queried for the interface's owner: \($1)" }
            ?? "two guests have its name or its identity"
        let remedy = failure.map { "start or repair \($0.key)" } ?? "give each guest its own UUID and interface name"
        let displaced = planner.displaced.map {
            Alarm(
                .hostBridge, about: $0.name, "\($0.name) has lost its port to the same guest on another host",
                remedy: "stop one of them, or give the copy its own UUID")
        }
        return displaced
            + tracker.overdue(now: now).map {
                Alarm(.hostBridge, about: $0.name, "\($0.name) gets no port: \(reason)", remedy: remedy)
            }
    }
}
