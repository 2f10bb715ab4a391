// SPDX-License-Identifier: Apache-2.0
import Answers
import Testing

@testable import API

struct TraceVisibilityTests {
    @Test(arguments: ["to beta/net/vm", "to (beta/net/vm)", "beta/net/vm's address", "port=beta/net/vm; done"])
    func `a tenant's trace ends before a foreign port, whatever the wording`(text: String) {
        let own = TraceStep("bridge", "acme/net", "from acme/net/vm, in 10.0.0.0/24")
        let trace = TraceAnswer(
            host: "h1", revision: 1, steps: [own, TraceStep("bridge", "acme/net", text)], verdict: "forward", match: [],
            flow: "", egress: [], detours: [])
        #expect(trace.limited(to: "acme").steps == [own])
    }
}
