// SPDX-License-Identifier: Apache-2.0
import Fields
import NIOHTTP1
import Store
import Testing
import Topology

struct RequestConditionTests {
    @Test func `conditions decide whether an object is changed`() async throws {
        try await Site.with("tenants: { acme: { bridges: { old: {} } } }") { site in
            let client = site.client(.operator)
            let cases = [
                ("PUT", "old", "If-None-Match", "*", 412), ("DELETE", "old", "If-None-Match", "*", 412),
                ("PATCH", "old", "If-None-Match", #""99", W/"NOW""#, 412), ("PUT", "old", "If-None-Match", "99", 200),
                ("GET", "old", "If-None-Match", "NOW", 304), ("GET", "old", "If-None-Match", "99", 200),
                ("PUT", "new", "If-Match", "*", 412), ("PUT", "old", "If-Match", "*", 200),
                ("PUT", "old", "If-Match", "98, 99", 412), ("PUT", "old", "If-Match", "98, NOW", 200),
                ("PUT", "old", "If-Match", "", 400), ("PUT", "new", "If-None-Match", "*", 201),
            ]
            for (number, (method, name, field, value, status)) in cases.enumerated() {
                let before = site.topology
                let revision = await client.call("GET", "/v1/bridges/acme/old").json["revision"]?.text ?? ""
                let answer = await client.send(
                    method, "/v1/bridges/acme/\(name)", #"{"subnets": ["10.0.\#(number).0/24"]}"#,
                    fields: [field: value.replacing("NOW", with: revision)])
                #expect(answer.status == status, "\(method) \(field): \(value) \(answer.text)")
                #expect((site.topology != before) == (status < 300 && method != "GET"))
            }
        }
    }
}
