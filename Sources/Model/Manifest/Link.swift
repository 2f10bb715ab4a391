// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// An item of a device's `links` in a manifest: short for two ports that are each other's peer.
package struct Link: Record {
    private var bridge: String?
    private var router: String?
    private var name: String?
    private var vlan: UInt16 = 0
    private var peerAddresses: [InterfaceAddress] = []
    /// The settings of the port on the device that has the link.
    private var near = Port(path: Port.blank.path, kind: .router)

    package static let blank = Link()
    package static let spelling = Spelling(short: "bridge")
    package static let fields: [Field] = [
        Field("bridge", \.bridge, .optional(device), "The bridge at the other end"),
        Field(
            "vlan", \.vlan, .number(0...4094), "VLAN on the bridge. For a link between bridges, the VLAN on this bridge"
        ),
        Field("name", \.name, .optional(.name), "Name of this device's port").usually("the other device's name"),
        Field("router", \.router, .optional(device), "Router ports: the router at the other end").excludes("bridge")
            .needs(
                "peer"
            ).only(if: \.isOfRouter),
        Field("peer", \.peerAddresses, .list(.interfaceAddress), "Router ports: addresses of the other router").only(
            if: \.isOfRouter),
        Field("port", \.near, portForm, "Router ports: settings of this router's port").inline().only(if: \.isOfRouter),
    ]

    private static let device = Form<String>.checked("a name, or tenant/name") {
        isValidName($0) || DevicePath($0) != nil
    }
    /// The fields of a router's port, without those that concern interfaces of hosts. All of these are for operators.
    private static let portFields = Port.fields.filter {
        $0.applies(blank.near) && $0.key.exists(in: .manifest) && $0.key.name != "peer"
            && ($0.key.access == .tenants || $0.key.name == "granted")
    }
    /// Rewords the keys whose help mentions a machine, because a link has none.
    private static var portForm: Form<Port> {
        var form = Form<Port>.record(fields: portFields, blank: blank.near)
        if let mac = form.keys.firstIndex(where: { $0.name == "mac" }) {
            form.keys[mac].usual = "generated"
            form.keys[mac].help = "Router ports: MAC of this router's port"
        }
        if let address = form.keys.firstIndex(where: { $0.name == "address" }) {
            form.keys[address].usual = "the first address of each `subnet`"
            form.keys[address].help = "Router ports: addresses of this router's port; 64 at most"
        }
        return form
    }
    private var isOfRouter: Bool { near.kind == .router }

    /// Reads a link of a device, and returns its two ports; none after a mistake.
    ///
    /// - Parameter previous: the topology before the change. A link that states no address keeps the one derived there.
    package static func read(
        _ value: Value, of device: ObjectKey, in topology: Topology, after previous: Topology, _ reading: Reading
    ) -> [TopologyObject] {
        var link = Link()
        if device.kind == Bridge.kind { link.near.kind = .bridge }
        let scope = Scope(reading, "\(device.name) link", path: device.name)
        guard reading.resolvingNames(of: device.path.tenant, in: topology, { link.read(value, scope) }) else {
            return []
        }
        do { return try link.ports(of: device.path, in: topology, after: previous).map(TopologyObject.init) } catch {
            scope.report(error, in: value)
            return []
        }
    }

    /// Whether `export` writes links at a device.
    package static func isWritten(at device: ObjectKey) -> Bool { device.kind == Router.kind }

    /// The link that stands for a router's port and its peer; `nil` if they have settings that a link can't express.
    package static func write(_ key: ObjectKey, in topology: Topology) -> (link: Value, peer: ObjectKey)? {
        guard let near = topology.ports[key.portPath], near.kind == .router,
            let far = near.peer.flatMap({ topology.ports[$0] })
        else { return nil }
        let (device, other) = (near.path.device, far.path.device)
        let target = device.tenant == other.tenant ? other.name : other.description
        var link = Link()
        link.near = near
        if near.path.name != portName(on: device, to: other) { link.name = near.path.name }
        if far.kind == .bridge {
            (link.bridge, link.vlan) = (target, far.vlan.accessVLAN)
        } else {
            (link.router, link.peerAddresses) = (target, far.addresses)
        }
        guard let made = try? link.ports(of: device, in: topology, after: topology)[1], made.path == far.path,
            made.value(.manifest) == far.value(.manifest)
        else { return nil }
        return (link.value(.manifest), far.key)
    }

    /// The name of the port on `device` that leads to `other`: the other's name, with its tenant if that differs.
    package static func portName(on device: DevicePath, to other: DevicePath) -> String {
        device.tenant == other.tenant ? other.name : "\(other.tenant)-\(other.name)"
    }

    /// The near and the far port.
    private func ports(of device: DevicePath, in topology: Topology, after previous: Topology) throws(Mistake) -> [Port]
    {
        guard let target = bridge ?? router else {
            throw Mistake("has no target", "write bridge: NAME" + (isOfRouter ? ", or router: NAME" : ""))
        }
        let (kind, other) = (
            bridge == nil ? Router.kind : Bridge.kind,
            DevicePath(target) ?? DevicePath(tenant: device.tenant, name: target)
        )
        guard topology[ObjectKey(kind, other)] != nil else {
            let known = topology.keys(of: kind).sorted().map(\.name)
            throw Mistake(
                "\(kind.name) \(target) does not exist", known.isEmpty ? "add it" : suggestion(target, known),
                at: kind.name)
        }
        if other == device {
            throw Mistake("the \(kind.name) is linked to itself", "link it to another \(kind.name)", at: kind.name)
        }
        var near = near
        near.path = PortPath(device: device, name: name ?? Link.portName(on: device, to: other))
        if near.mac == Port.blank.mac { near.mac = Port.derivedMAC(for: near.path) }
        let farName = Link.portName(on: other, to: device) + (name.map { "-" + $0 } ?? "")
        var far = Port(path: PortPath(device: other, name: farName), kind: bridge == nil ? .router : .bridge)
        if near.isMonitor || far.isMonitor {
            throw Mistake("has a name that is reserved for the health check port", "choose another name")
        }
        (near.attachment, far.attachment) = (.peer(far.path), .peer(near.path))
        if !isOfRouter {
            near.vlan = .access(vlan)
        } else if let bridge = topology.bridges[other] {
            far.vlan = .access(vlan)
            if near.addresses.isEmpty {
                let old = previous.ports[near.path].flatMap { $0.peer == far.path ? $0.addresses : nil }
                near.addresses = bridge.gatewayAddresses(keeping: old ?? [])
            }
        } else {
            far.addresses = peerAddresses
        }
        return [near, far]
    }
}
