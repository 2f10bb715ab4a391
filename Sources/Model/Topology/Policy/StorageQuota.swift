// SPDX-License-Identifier: Apache-2.0
import Wire

extension Topology {
    /// The limit for the sum of a tenant's ``TopologyObject/quotaBytes``. It scales with `entries`, the limit for its lists.
    package func storageQuota(of tenant: String) -> Int? {
        limit(.entries, of: tenant).map { max(64 << 10, Int($0) * 64) }
    }
}

extension TopologyObject {
    /// Other limits bound the number of objects, so the first bytes of each are free.
    private var freeBytes: Int { 512 }

    /// The stored bytes that count against the tenant's quota. Metadata counts as `entries` instead.
    package var quotaBytes: Int {
        var out = ByteWriter()
        encode(&out)
        return quotaBytes(storedAs: out.bytes.count)
    }

    package func quotaBytes(storedAs size: Int) -> Int {
        if size <= freeBytes { return 0 }
        return max(0, size - freeBytes - ((self.as(Port.self)?.metadata ?? self.as(Bridge.self)?.metadata)?.bytes ?? 0))
    }
}
