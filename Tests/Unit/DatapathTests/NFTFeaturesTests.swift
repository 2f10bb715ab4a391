// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import TestSupport
import Testing

@Suite(.enabled(if: TestEnvironment.allowsNetworkNamespaces)) struct NFTFeaturesTests {
    @Test(arguments: [(hook: UInt32(0), code: Int32(0)), (hook: UInt32(17), code: EOPNOTSUPP)])
    func `a check gets the kernel's verdict, and changes nothing`(hook: UInt32, code: Int32) throws {
        let table = NFTables.Table(.inet, "probe")
        let result = try NetworkNamespace.make("test").inside {
            let tables = try NFTables()
            var refusal: Int32 = 0
            do {
                try tables.check([table.message(.newTable), table.chain("c", hook: hook, priority: 0)], "probe")
            } catch let error as SystemError { refusal = error.code }
            return (refusal, tables.exists(table))
        }
        #expect(result == (code, false))
    }
}
