// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology

/// Index for DNS names. Names are the same in upper and lower case (RFC 4343), so bridges and ports with capital letters are also
/// found by their names in lower case. All others are found in the tables for forwarding, and need no entry here.
package struct NameTable: Sendable {
    package private(set) var bridgesOfTenant = TreeDictionary<String, [Int32]>()
    private var bridges: [DevicePath: Int32] = [:]
    private var ports: [PortPath: Int32] = [:]

    mutating func add(_ path: DevicePath, _ index: Int32) {
        bridgesOfTenant[path.tenant, default: []].append(index)
        if let folded = folded(path) { bridges[folded] = index }
    }

    mutating func remove(_ path: DevicePath, _ index: Int32) {
        bridgesOfTenant[path.tenant]?.removeAll { $0 == index }
        if bridgesOfTenant[path.tenant]?.isEmpty == true { bridgesOfTenant[path.tenant] = nil }
        if let folded = folded(path), bridges[folded] == index { bridges[folded] = nil }
    }

    mutating func add(_ path: PortPath, _ index: Int32) {
        if let folded = folded(path) { ports[folded] = index }
    }

    mutating func remove(_ path: PortPath, _ index: Int32) {
        if let folded = folded(path), ports[folded] == index { ports[folded] = nil }
    }

    /// The bridge that has capital letters in its name, by its name in lower case.
    package func bridge(_ path: DevicePath) -> Int32? { bridges.isEmpty ? nil : bridges[path] }
    /// The port that has capital letters in its name, by its name in lower case. The bridge's name is used as it is.
    package func port(_ path: PortPath) -> Int32? { ports.isEmpty ? nil : ports[path] }

    private func folded(_ path: DevicePath) -> DevicePath? {
        let name = path.name.lowercased()
        return name == path.name ? nil : DevicePath(tenant: path.tenant, name: name)
    }

    private func folded(_ path: PortPath) -> PortPath? {
        let name = path.name.lowercased()
        return name == path.name ? nil : PortPath(device: path.device, name: name)
    }
}
