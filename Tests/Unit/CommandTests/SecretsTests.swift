// SPDX-License-Identifier: Apache-2.0
import Founding
import Testing
import Wire

@testable import Command

struct SecretsTests {
    private static let secret = String(repeating: "5a", count: 24)
    private static let token = RemoteToken(
        fingerprint: Array(1...32), accessKey: "selvage.a.b.\(secret)",
        addresses: ["192.0.2.1:7421", "[2001:db8::1]:7421"])

    @Test(arguments: [token.text, token.accessKey, "-----BEGIN PRIVATE KEY-----\n\(secret)\n-----END PRIVATE KEY-----"])
    func everyTruncationOfACredentialIsHidden(_ text: String) {
        for length in 0...text.count {
            #expect(!"'\(text.prefix(length))'".hidingSecrets.contains(Self.secret.prefix(20)))
        }
        #expect("\(text): no such file".hidingSecrets.hasSuffix(": no such file"))
    }

    @Test func clusterIDsAndFileNamesStay() {
        let text = "add --cluster 0123456789abcdef0123456789abcdef. See selvage.ca.db at 192.0.2.1"
        #expect(text.hidingSecrets == text)
        #expect(!CredentialSource.isValue("selvage.ca.db"))
    }

    @Test func aMutatedRemoteTokenIsRefusedOrRoundTrips() {
        #expect(RemoteToken(Self.token.text + "\n") == Self.token)
        var random = SplitMix64(seed: 1)
        let alphabet = Array(".@,:[] 0z\u{301}\0".unicodeScalars)
        for _ in 0..<1000 {
            var scalars = Array(Self.token.text.unicodeScalars)
            let start = Int.random(in: scalars.indices, using: &random)
            scalars[start...Int.random(in: start..<scalars.count, using: &random)] = alphabet.shuffled(using: &random)
                .prefix(2)
            if let token = RemoteToken(String(String.UnicodeScalarView(scalars))) {
                #expect(RemoteToken(token.text) == token)
            }
        }
    }

    @Test func credentialsGoOnlyToTheirOwnAddresses() {
        let saved = ServerChoice(server: "192.0.2.1:7421,192.0.2.2", accessKey: "key")
        #expect(ServerChoice(server: "192.0.2.1").completed(by: saved).accessKey == "key")
        #expect(ServerChoice(server: "192.0.2.1,192.0.2.3").completed(by: saved).accessKey == nil)
    }
}
