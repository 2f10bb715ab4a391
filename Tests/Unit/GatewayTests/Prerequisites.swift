// SPDX-License-Identifier: Apache-2.0
import Foundation
import TestSupport
import Testing

@testable import Gateway

extension Trait where Self == ConditionTrait {
    static var needsNamespaces: Self {
        .enabled(if: TestEnvironment.allowsNetworkNamespaces, "needs root with network namespaces")
    }

    static var needsRealRoot: Self {
        let users = try? String(contentsOfFile: "/proc/self/uid_map", encoding: .utf8)
        return .enabled(if: users?.contains("4294967295") == true, "needs root outside of a user namespace")
    }

    static var needsBIRD: Self { .enabled(if: BirdProcess.program != nil, "needs BIRD (package bird2)") }
    static var needsFRR: Self { .enabled(if: FRRDirectory.shell != nil, "needs FRRouting (package frr)") }
}
