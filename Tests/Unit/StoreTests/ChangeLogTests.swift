// SPDX-License-Identifier: Apache-2.0
import Consensus
import Testing
import Topology

@testable import Store

@Suite struct ChangeLogTests {
    @Test func `containers and a busy key push out only their own records`() throws {
        var state = ClusterState()
        func apply(_ operation: Transaction.Operation, by caller: String) throws {
            var command = Transaction(time: 1, operations: [operation])
            command.setCaller(caller, clusterFormat: state.format)
            _ = try state.apply(Entry(term: 1, index: state.applied.index + 1, content: .command(command.encode())))
        }
        var bridge = Bridge(path: DevicePath(tenant: "t", name: "b"))
        var port = Port(path: PortPath(device: bridge.path, name: "c"), kind: .bridge)
        port.owner = "cni"
        try apply(.setFormat(ChangeLog.format), by: "root (here)")
        try apply(.put(TopologyObject(bridge)), by: "root (here)")
        for round in 0..<2 * ChangeLog.mostInLane {
            try apply(
                round % 2 == 0 ? .put(TopologyObject(port)) : .delete(port.key, cascade: false), by: "root (here)")
            bridge.isEnabled.toggle()
            try apply(.put(TopologyObject(bridge)), by: "key ci (address \(round))")
        }
        #expect(state.changeLog.revisions.count == 2 + 2 * ChangeLog.mostInLane)
        #expect(try state.changeLog[2]?.changes().map(\.action) == [.create])
        #expect(state.changeLog[3] == nil && state.changeLog[state.applied.index]?.author.principal == .key("ci"))
    }
}
