// SPDX-License-Identifier: Apache-2.0
import Answers
import TestSupport
import Testing

struct QuorumForecastTests {
    private func cluster(voters: Int, hosts: Int, drained: Set<Int>, stopped: Set<Int>) -> ClusterAnswer {
        let nodes = (0..<hosts).map { number in
            var node = NodeAnswer(
                name: "h\(number)", id: "\(number)", role: number < voters ? "voter" : "learner", wanted: "auto",
                isLeader: false,
                status: stopped.contains(number) ? "down" : "up", peerAddress: "", apiAddress: "", version: "",
                certificateExpires: "")
            if drained.contains(number) { node.isDrained = true }
            return node
        }
        let spare = voters - stopped.count { $0 < voters } - (voters / 2 + 1)
        return ClusterAnswer(
            cluster: "", name: "", node: "", term: 1, lastIndex: 1, firstIndex: 1, commitIndex: 1, appliedIndex: 1,
            revision: 1,
            digest: "", isChanging: false, failureTolerance: max(0, spare), droppedFrames: 0, refusedConnections: 0,
            refusals: [], alarms: [], nodes: nodes)
    }

    @Test(arguments: 3...7)
    func `stopping all hosts that were called safe keeps the quorum, in any order of drains`(voters: Int) {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<200 {
            var (drained, safe, stopped) = (Set<Int>(), Set<Int>(), Set<Int>())
            for host in (0..<voters + 2).shuffled(using: &random) {
                drained.insert(host)
                let answer = cluster(voters: voters, hosts: voters + 2, drained: drained, stopped: stopped)
                if QuorumForecast(stopping: "h\(host)", in: answer).isSafe { safe.insert(host) }
                stopped.formUnion(safe.sorted().filter { _ in Bool.random(using: &random) })
            }
            #expect(safe.count { $0 < voters } == (voters - 1) / 2)
            #expect(safe.isSuperset(of: [voters, voters + 1]))
        }
    }

    @Test func `a second drain names the first, and clusters of one or two voters stay safe`() {
        let second = QuorumForecast(stopping: "h2", in: cluster(voters: 3, hosts: 3, drained: [1, 2], stopped: []))
        #expect(!second.isSafe && second.drainedVoters == ["h1"])
        for voters in 1...2 {
            let small = QuorumForecast(
                stopping: "h0", in: cluster(voters: voters, hosts: 2, drained: [0, 1], stopped: []))
            #expect(small.isSafe && small.losesQuorum)
        }
    }
}
