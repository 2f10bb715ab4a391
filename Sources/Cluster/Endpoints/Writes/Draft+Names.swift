// SPDX-License-Identifier: Apache-2.0
import Topology

extension Draft {
    /// Refuses a new object whose name has the hash of an existing one.
    ///
    /// Hosts know devices and ports in their flow state by this hash, so the two would share connections, MACs and
    /// neighbors. It is the same in all versions and has no secret, so a tenant can compute such a name. By chance, none occurs.
    func refuseCollidingNames() throws(APIError) {
        let created = changed.filter { $0.value != nil && topology[$0.key] == nil }.keys
        let hashes = Dictionary(created.map { (Self.hash($0), $0) }) { first, _ in first }
        let kinds = Set(created.map { $0.kind == Port.kind })
        // Ports and other objects are in different tables, and there may be 100,000 ports.
        for kind in ObjectKind.all where kind.naming != .plain && kinds.contains(kind == Port.kind) {
            for other in topology.keys(of: kind) {
                guard let key = hashes[Self.hash(other)] else { continue }
                throw .invalid(key.label, "has a name whose hash collides with another name", "choose another name")
            }
        }
    }

    /// The hash that the object's `Tag` has.
    private static func hash(_ key: ObjectKey) -> UInt64 {
        guard key.kind == Port.kind else { return stableHash(key.description) }
        return PortPath(device: key.path, name: key.ownName).hashOfName(after: "port ")
    }
}
