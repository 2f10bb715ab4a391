// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Encryption
import Gateway
import Linux
import Store
import Topology
import Wire

/// The services that diagnostic questions and metrics read.
struct NodeReports: ReportSource {
    let context: NodeContext
    let follower: Follower
    let flowState: any ReplicationSource
    let gateway: GatewayService
    let machines: MachineService
    let exporter: FlowExporter
    let host: HostService
    let keys: KeyService
    let threads: ReportThreads

    var agent: Agent { context.agent }
    var replica: Replica { context.replica }
    var revision: UInt64 { follower.applied }
    var uptimeSeconds: Double { Double(monotonicNanoseconds() - context.started) / 1e9 }
    var machineProblems: [PortPath: String] { machines.problems }
    var tunnelKeys: [InnerAddresses: KeyExchange.Status] { keys.statuses }
    func daemons() async -> [String: DaemonStatus] { await gateway.daemons() }
    func followOutside(_ key: FlowKey, from router: DevicePath) -> (text: String, isDropped: Bool) {
        host.follow(key, from: router)
    }
}
