// SPDX-License-Identifier: Apache-2.0
import Topology

/// Short ways to write objects and keys in tests.
extension TopologyObject {
    package static func bridge(_ bridge: Bridge) -> Self { Self(bridge) }
    package static func router(_ router: Router) -> Self { Self(router) }
    package static func port(_ port: Port) -> Self { Self(port) }
    package static func host(_ host: Host) -> Self { Self(host) }
    package static func zone(_ zone: TunnelZone) -> Self { Self(zone) }
    package static func pool(_ pool: Pool) -> Self { Self(pool) }
}

extension ObjectKey {
    package static func bridge(_ path: DevicePath) -> Self { Self(Bridge.kind, path) }
    package static func router(_ path: DevicePath) -> Self { Self(Router.kind, path) }
    package static func mirror(_ path: DevicePath) -> Self { Self(Mirror.kind, path) }
}
