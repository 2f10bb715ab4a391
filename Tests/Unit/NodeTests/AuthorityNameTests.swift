// SPDX-License-Identifier: Apache-2.0
import Founding
import TLS
import Testing

struct AuthorityNameTests {
    /// Certificates have room for 64 characters, names of clusters have up to 63.
    @Test(arguments: [(7, "Selvage "), (56, "Selvage "), (57, ""), (63, "")])
    func `a cluster's authority has its name, however long that is`(_ length: Int, _ start: String) throws {
        let name = String(repeating: "c", count: length)
        #expect(try Founding.makeAuthority(ofCluster: name).certificate.commonName == start + name)
    }
}
