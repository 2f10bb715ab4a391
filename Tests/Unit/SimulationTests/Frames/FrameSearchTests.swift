// SPDX-License-Identifier: Apache-2.0
import Foundation
import TestSupport
import Testing

/// Searches for frames that break the rule of ``FrameJudge``: random topologies, random frames, all hosts.
/// `SELVAGE_FRAME_SCENES=5000` searches deeper. Many scenes have no fast path, so a short search continues until it finds one.
@Suite struct FrameSearchTests {
    private static let scenes =
        ProcessInfo.processInfo.environment["SELVAGE_FRAME_SCENES"].flatMap { Int($0) } ?? scaled(40)
    private static let packetsPerScene = 600
    private static let conversationsPerScene = 30

    @Test(arguments: [false, true])
    func `no frame arrives with a forged source, in another network, or in a host's tunnels`(isTracked: Bool) throws {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var (delivered, entries) = (0, 0)
        for number in 0..<10 * Self.scenes where number < Self.scenes || isTracked && entries == 0 {
            var search = try FrameSearch(FrameScene(seed: random.next()), isTracked: isTracked)
            for round in 0..<Self.packetsPerScene / 2 {
                guard let fault = search.tryPair(&random) else { continue }
                let tries = number * Self.packetsPerScene + 2 * round + 2
                Issue.record("SELVAGE_SEED=\(seed), packet \(tries): \(fault)\n\(search.judge.scene.text)")
                return
            }
            delivered += search.delivered
            entries += search.entries
        }
        #expect(delivered > Self.scenes * Self.packetsPerScene / 10, "too few frames arrived: seed \(seed)")
        #expect((entries > 0) == isTracked)
    }

    @Test(arguments: [false, true]) func `no sequence of its neighbors' packets opens a closed group`(isTracked: Bool)
        throws
    {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var (delivered, entries) = (0, 0)
        for number in 0..<10 * Self.scenes where number < Self.scenes || isTracked && entries == 0 {
            var search = try FrameSearch(FrameScene(seed: random.next()), isTracked: isTracked)
            for _ in 0..<Self.conversationsPerScene {
                guard let fault = search.tryConversation(&random) else { continue }
                Issue.record("SELVAGE_SEED=\(seed), scene \(number): \(fault)\n\(search.judge.scene.text)")
                return
            }
            delivered += search.delivered
            entries += search.entries
        }
        #expect(delivered > Self.scenes, "too few frames arrived: seed \(seed)")
        #expect((entries > 0) == isTracked)
    }

    @Test(arguments: [false, true]) func `no frontend or reply leads past a guard, group or egress chain`(
        isTracked: Bool
    )
        throws
    {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var served: Set<FrameSearch.FrontendKind> = []
        let all = Set(FrameSearch.FrontendKind.allCases)
        for number in 0..<10 * Self.scenes where number < Self.scenes || served != all {
            var search = try FrameSearch(FrameScene(seed: random.next()), isTracked: isTracked)
            for _ in 0..<Self.packetsPerScene / 4 {
                guard let fault = search.tryFrontend(&random) else { continue }
                Issue.record("SELVAGE_SEED=\(seed), scene \(number): \(fault)\n\(search.judge.scene.text)")
                return
            }
            served.formUnion(search.served)
        }
        #expect(served == all, "some kinds of frontend have served nobody: seed \(seed)")
    }
}
