// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@testable import Names

@Suite struct QuerySharesTests {
    /// Takes places until one is refused, and returns their number.
    private func fill(_ shares: inout QueryShares, tenant: UInt64, port: UInt64) -> Int {
        var count = 0
        while shares.take(tenant: Wire.Tag(bits: tenant), port: Wire.Tag(bits: port)) { count += 1 }
        return count
    }

    @Test func `busy ports leave room for another port of their tenant`() {
        var shares = QueryShares(total: 1024, perTenant: 256)
        #expect((10..<14).map { fill(&shares, tenant: 1, port: $0) } == [128, 64, 32, 16])
    }

    @Test func `busy tenants leave room for another tenant`() {
        var shares = QueryShares(total: 1024, perTenant: 256)
        for tenant in 1...UInt64(8) {
            for port in 0..<UInt64(20) { _ = fill(&shares, tenant: tenant, port: 100 * tenant + port) }
        }
        #expect(fill(&shares, tenant: 9, port: 900) > 0)
    }

    @Test func `released places can be taken again`() {
        var shares = QueryShares(total: 1024, perTenant: 256)
        for _ in 0..<fill(&shares, tenant: 1, port: 10) {
            shares.release(tenant: Wire.Tag(bits: 1), port: Wire.Tag(bits: 10))
        }
        #expect(fill(&shares, tenant: 1, port: 10) == 128)
    }
}
