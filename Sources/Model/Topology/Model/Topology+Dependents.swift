// SPDX-License-Identifier: Apache-2.0

/// Objects that can't exist without each other, or not together.
extension Topology {
    /// The kind of another device with the same name: bridges and routers of a tenant share one set of names.
    package func rival(of key: ObjectKey) -> ObjectKind? {
        guard key.kind.layout == .devices else { return nil }
        return ObjectKind.all.first { $0.layout == .devices && $0 != key.kind && self[ObjectKey($0, key.path)] != nil }
    }

    /// The ports of a device, in order; none for other objects.
    package func parts(of key: ObjectKey) -> [ObjectKey] {
        key.kind.layout == .devices
            ? ports.ports(of: key.path).map { $0.path.name }.sorted().map {
                .port(PortPath(device: key.path, name: $0))
            } : []
    }

    /// The objects that a cascading deletion takes along: a device's ports, and the other ends of links.
    package func cascade(of key: ObjectKey) -> [ObjectKey] {
        let own = parts(of: key)
        return own + (key.kind == Port.kind ? [key] : own).compactMap { ports[$0.portPath]?.peer }.map(ObjectKey.port)
    }

    /// The ports for health checks that the cluster made on a router or host. They go with it.
    package func monitors(on key: ObjectKey) -> [ObjectKey] {
        let candidates =
            key.kind == Host.kind ? keys(of: Port.kind, tenant: nil, host: key.name).sorted() : parts(of: key)
        return candidates.filter { ports[$0.portPath]?.isMonitor == true }
    }
}
