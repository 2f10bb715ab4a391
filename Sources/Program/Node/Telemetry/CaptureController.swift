// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Linux

/// Puts captures in force, and ends those whose client is gone.
struct CaptureController: NodeService, Reconciler {
    let captures: Captures
    let runtime: ControllerRuntime
    var running: Set<UInt32> = []

    private static let began = Trigger("capture")

    var controllers: [Controller] { [Controller("captures", on: [Self.began], reconciler: self)] }

    func start() { captures.onBegin.set { runtime.fire(Self.began) } }

    mutating func reconcile(_ pass: inout Pass) {
        let current = captures.expire(now: monotonicNanoseconds())
        if exchange(&running, with: current) != current { runtime.fire(.localTopologyChanged) }
        if !running.isEmpty { pass.period = .milliseconds(100) }
    }
}
