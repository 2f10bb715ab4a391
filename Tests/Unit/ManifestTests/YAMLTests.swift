// SPDX-License-Identifier: Apache-2.0
import Manifest
import Testing
import Topology

@Suite struct YAMLTests {
    private func topology(_ text: String) throws -> Topology { try ManifestReader.read(text, file: "m").topology }

    @Test(arguments: ["[", "{a: ", "- ", "[\n"]) func `nesting as deep as a file allows is refused`(_ opening: String) {
        let error = #expect(throws: ManifestError.self) {
            try YAMLReader.parse(String(repeating: opening, count: 900_000), file: "m")
        }
        #expect(error?.description.contains("nested too deeply") == true)
    }

    @Test(arguments: [
        "x-port: &p { vlan: 7, enabled: false }\ntenants: { t: { bridges: { a: { ports: { p: *p } }, b: { ports: { p: { <<: *p, vlan: 8 } } } } } }",
        "x-a: &a { vlan: 8 }\nx-b: &b { vlan: 7, enabled: no }\ntenants: { t: { bridges: { a: { ports: { p: *b } }, b: { ports: { p: { <<: [*a, *b] } } } } } }",
        "---\ntenants: { t: { bridges: { a: { ports: { p: { vlan: 7, enabled: no } } } } } }\n---\n---\ntenants: { t: { bridges: { b: { ports: { p: { vlan: 8, enabled: no } } } } } }\n...",
    ])
    func `anchors, merge keys and documents mean what they stand for`(_ text: String) throws {
        let plain =
            "tenants: { t: { bridges: { a: { ports: { p: { vlan: 7, enabled: no } } }, b: { ports: { p: { vlan: 8, enabled: no } } } } } }"
        #expect(try topology(text) == topology(plain))
    }

    @Test(
        arguments: [
            (
                "a0: &a0 [1]\n" + (1...40).map { "a\($0): &a\($0) [*a\($0 - 1), *a\($0 - 1)]\n" }.joined(),
                "more than 500000 values"
            ),
            (String(repeating: "[", count: 100), "nested too deeply"),
            ("tenants: *t", "m:1:10: *t has no anchor"),
            ("tenants: !include t.yaml", "the tag !include"),
            (
                "tenants: { t: { bridges: { a: {} } } }\n---\ntenants: { t: { bridges: { a: { ports: [p] } } } }",
                "m:3:28: a appears twice"
            ),
        ] as [(String, String)])
    func `what can't be expanded is refused`(_ text: String, _ reason: String) {
        #expect { try topology(text) } throws: { "\($0)".contains(reason) }
    }
}
