// SPDX-License-Identifier: Apache-2.0
import Controllers
import Founding
import Gateway
import Linux
import Store
import Synchronization
import Topology

/// Configures this host's kernel interfaces to external VXLAN end points, and EVPN, according to the topology.
final class VXLANService: NodeService {
    private let name: String
    private let replica: Replica
    private let files: String
    private let worker: SerialThread
    private let devices = Mutex(VXLANDevices())
    /// EVPN of this host; `nil` while no network uses it.
    private let gateway = Mutex<EVPNGateway?>(nil)
    /// Whether the last update found anything to configure. Initially true, because an earlier run may have left interfaces.
    private let isUsed = Mutex(true)
    /// Configuration that failed, at least for some interfaces, and its next retry. The first retry often succeeds: tunnels between hosts
    /// occupy the UDP port until the agent has applied a change of their protocol.
    private let failed = Mutex<(wanted: [String: VXLANDevices.Plan], retry: Retry)?>(nil)
    private static let longestPause = Duration.seconds(5)

    init(name: String, replica: Replica, files: String) throws {
        (self.name, self.replica, self.files) = (name, replica, files)
        worker = try SerialThread("sel-vxlan")
    }

    var controllers: [Controller] {
        [
            Controller("vxlan", on: [.topologyChanged, .linksChanged], thread: worker, update).with(
                cooldown: .proportional)
        ]
    }

    /// Another host advertises the port's MACs now.
    func forgetStations(at path: PortPath) { gateway.withLock { $0 }?.forgetStations(at: path.vxlanInterface) }

    private func update(_ pass: inout Pass) {
        guard isUsed.withLock({ $0 }) || replica.withState({ !$0.topology.ports.vxlans.isEmpty }) else { return }
        defer { pass.deadline = failed.withLock { $0?.retry.due } }
        let topology = replica.state.topology
        let evpn = EVPNPlan(topology, host: name)
        updateEVPN(evpn)
        var wanted: [String: VXLANDevices.Plan] = [:]
        var names: [String: PortPath] = [:]
        for path in topology.ports.vxlans {
            guard let port = topology.ports[path], case .exterior(name, let interface) = port.attachment,
                let plan = VXLANDevices.Plan(port, topology)
            else { continue }
            wanted[interface] = plan
            names[interface] = path
        }
        // A failed attempt adds and removes links. Their notifications must not start the next attempt.
        let now = pass.now
        let last = failed.withLock { $0?.wanted == wanted ? $0?.retry : nil }
        guard last?.isDue(now: now) ?? true else { return }
        let others = Set(topology.evpnPorts(of: name).map(\.path.vxlanInterface))
        let problems = devices.withLock { $0.set(wanted, others: others) }
        let first = problems.min { $0.key < $1.key }
        let reason = first.map { "\(names[$0.key]?.description ?? $0.key): \($0.value)" }
        let retry = reason.map { Retry($0, after: last, longest: Self.longestPause, now: now) }
        failed.withLock { $0 = retry.map { (wanted, $0) } }
        isUsed.withLock { $0 = !wanted.isEmpty || evpn != nil }
        replica.alarms.set(.vxlan, reason.map { Alarm(.vxlan, $0, remedy: "fix the cause; the node keeps retrying") })
    }

    /// Starts, updates or stops EVPN.
    private func updateEVPN(_ plan: EVPNPlan?) {
        let old = gateway.withLock { $0 }
        guard let plan else {
            gateway.withLock { $0 = nil }
            old?.close()
            return replica.alarms.clear(.evpn)
        }
        if let old { return old.set(plan) }
        do {
            let new = try EVPNGateway(
                plan, directory: files)
            gateway.withLock { $0 = new }
            replica.alarms.clear(.evpn)
        } catch { replica.alarms.raise(Alarm(.evpn, "\(error)", remedy: "see selvage bgp status")) }
    }

    /// Status of EVPN; `nil` if it isn't used. Queries the daemon, which may block.
    func evpn() -> DaemonStatus? { gateway.withLock { $0 }?.status() }

    /// Stops EVPN and the thread. Interfaces to configured end points stay, so that the kernel forwards while the node is down.
    func stop() {
        worker.add { [self] in gateway.withLock { $0.take() }?.close() }
        worker.finish()
    }
}
