// SPDX-License-Identifier: Apache-2.0
import Foundation
import Linux

/// What the computer that runs the tests provides.
package enum TestEnvironment {
    /// Root alone isn't enough: most containers deny network namespaces.
    package static let allowsNetworkNamespaces = geteuid() == 0 && (try? NetworkNamespace.make("a probe")) != nil

    /// How long a test waits for something that must happen. Only a failing test waits this long.
    package static let deadlineSeconds = 120
    package static let deadlineNanoseconds = UInt64(deadlineSeconds) * 1_000_000_000
}
