// SPDX-License-Identifier: Apache-2.0
import Kubernetes
import KubernetesController
import Synchronization
import Testing
import Wire

@Suite(.timeLimit(.minutes(5))) struct ServerLookupTests {
    private static let unresolved = Translator.APIServer(addresses: [], port: 443, hasName: true)
    private static let resolved = Translator.APIServer(
        addresses: [IPAddress(IPv4Address(bits: 0xc000_0207))], port: 443, hasName: true)

    /// Whether the result is resolved after each attempt, if the third one succeeds.
    private func results(known: Translator.APIServer?) async -> [Bool?] {
        let lookup = ServerLookup(known: known)
        #expect(lookup.result == nil)
        let (results, continuation) = AsyncStream<Bool?>.makeStream()
        let attempts = Atomic(0)
        lookup.start(retryInterval: .milliseconds(1)) {
            attempts.add(1, ordering: .relaxed).newValue < 3 ? Self.unresolved : Self.resolved
        } onResult: {
            continuation.yield(lookup.result?.isResolved)
            if attempts.load(ordering: .relaxed) == 3 { continuation.finish() }
        }
        return await results.reduce(into: []) { $0.append($1) }
    }

    @Test func `a failed lookup is retried until the name resolves`() async {
        #expect(await results(known: nil) == [false, false, true])
    }

    @Test func `earlier addresses stand in while the name doesn't resolve`() async {
        #expect(await results(known: Self.resolved) == [true, true, true])
    }
}
