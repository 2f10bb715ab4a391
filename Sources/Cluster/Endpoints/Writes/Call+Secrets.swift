// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

extension Call {
    /// Refuses a tenant's request that has a BGP password or snippet, even the stored one: accepting that would confirm a guess.
    ///
    /// - Parameter value: ports or routers as the client sent them.
    package func refuseBGPSecrets(in value: Value?) throws(APIError) {
        guard caller.tenant != nil, let value else { return }
        for key in Self.bgpSecrets where value[key.name]?.text ?? key.placeholder != key.placeholder {
            throw APIError(
                403, "forbidden", "Permission denied",
                "\(caller.name) may not change \(key.name) of BGP peers: leave that as selvage export shows it, or ask an operator"
            )
        }
        for inner in value.isObject ? value.members.map(\.value) : value.text == nil ? value.items : [] {
            try refuseBGPSecrets(in: inner)
        }
    }

    private static let bgpSecrets = Port.keys.filter { $0.access == .operators }.flatMap { [$0] + $0.inner }.filter {
        $0.placeholder != nil
    }
}
