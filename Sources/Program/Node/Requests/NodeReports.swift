// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Controllers
import Encryption
import Endpoints
import Gateway
import Linux
import Store
import Topology
import Wire

/// The services that diagnostic questions and metrics read.
struct NodeReports: ReportSource {
    let replica: Replica
    let agent: Agent
    let runtime: ControllerRuntime
    let refusals: RefusalLog
    let applier: TopologyApplier
    let flowState: any ReplicationSource
    let gateway: GatewayService
    let vips: VIPService
    let machines: MACLearningService
    let exporter: FlowExporter
    let host: HostService
    let keys: TunnelKeyService
    let threads: ReportThreads
    /// Monotonic nanoseconds.
    let started: UInt64
    let crashes: Int

    var revision: UInt64 { applier.applied }
    var uptimeSeconds: Double { Double(monotonicNanoseconds() - started) / 1e9 }
    var machineProblems: [PortPath: String] { machines.problems }
    var tunnelKeys: [InnerAddresses: KeyExchange.Status] { keys.statuses }
    func followInbound(_ request: ConnectionTuple) -> InboundStep { host.follow(inbound: request) }

    func daemons() async -> [String: DaemonStatus] {
        var all = await gateway.daemons()
        all[HostBGPDaemon.name] = await vips.daemonStatus()
        return all
    }

    func followOutside(_ key: FlowKey, from router: DevicePath) -> OutboundStep {
        host.follow(key, from: router)
    }
}
