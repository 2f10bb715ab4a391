// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Fields
import Testing
import Topology

struct RedactionTests {
    @Test func `every field that is declared secret is hidden`() {
        func secrets(_ key: Key) -> [String] {
            guard key.hasSecrets else { return [] }
            return key.inner.contains(where: \.hasSecrets) ? key.inner.flatMap(secrets) : [key.name]
        }
        #expect(Set(ObjectKind.all.flatMap { $0.type.keys }.flatMap(secrets)) == Set(Redaction.secretKeys))
    }

    @Test func `a manifest's secrets are also hidden where logs quote them`() {
        var redaction = Redaction()
        let manifest: Value = [
            "peers": [["address": "192.0.2.9", "password": "hunter2"], ["password": .integer(987_654)]],
            "snippet": "first line\nsecond line", "ports": ["password": ["address": "10.0.0.1"]],
        ]
        let text = redaction.hide(inManifest: manifest).yaml
        #expect(text.contains("192.0.2.9") && text.contains("10.0.0.1"))
        #expect(!text.contains("hunter2") && !text.contains("987654") && !text.contains("line"))
        #expect(redaction.hide(in: "a hunter2 b\nin second line: 987654") == "a (hidden) b\nin (hidden): (hidden)")
    }

    @Test func `texts lose all that looks like a secret`() {
        let digits = String(repeating: "0f", count: 16)
        let text = """
            key selvage.ci.\(digits) of node 46b7ad3178ac1543
            % Unknown command: neighbor 192.0.2.9 PASSWORD old one
            -----BEGIN PRIVATE KEY-----
            MIGHAgEAMBMG
            -----END PRIVATE KEY-----
            \(digits)
            end
            """
        let expected = """
            key selvage.ci.(hidden) of node 46b7ad3178ac1543
            % Unknown command: neighbor 192.0.2.9 PASSWORD (hidden)
            (hidden)
            (hidden)
            (hidden)
            (hidden)
            end
            """
        #expect(Redaction().hide(in: text) == expected)
    }
}
