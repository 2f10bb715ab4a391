// SPDX-License-Identifier: Apache-2.0
import Linux
import TestSupport
import Testing

@Suite struct InterfaceMarkTests {
    /// Indexes begin at 1 in each namespace, as for a node in a container that is made again.
    @Test(.enabled(if: TestEnvironment.allowsNetworkNamespaces, "needs root with network namespaces"))
    func `an interface of the same name and index in a new namespace is another one`() throws {
        let (old, new) = (try NetworkNamespace.make("old"), try NetworkNamespace.make("new"))
        let stored = try #require(try old.inside { InterfaceMark("lo") }).value
        #expect(try old.inside { InterfaceMark("lo") }?.matches(stored) == true)
        #expect(try new.inside { InterfaceMark("lo") }?.matches(stored) == false)
    }
}
