// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology

/// Index for DNS names. Names are the same in upper and lower case (RFC 4343), so bridges and ports with capital letters are also
/// found by their names in lower case. All others are found in the tables for forwarding, and need no entry here.
package struct NameTable: Sendable {
    package private(set) var bridgesOfTenant = TreeDictionary<String, [Int32]>()
    private var bridges: [DevicePath: Int32] = [:]
    private var ports: [PortPath: Int32] = [:]
    /// Ports by their bridge and each of their aliases, in lower case.
    package private(set) var aliases = TreeDictionary<PortPath, Set<Int32>>()
    private var containers = TreeDictionary<String, Set<Int32>>()
    /// The keys that each port has in these two.
    private var keys = TreeDictionary<Int32, (aliases: [PortPath], container: String?)>()

    /// - Parameter port: `nil` if it is gone.
    mutating func setAliases(of index: Int32, _ port: Port?) {
        if !keys.isEmpty, let old = keys.removeValue(forKey: index) {
            for alias in old.aliases { aliases.remove(index, at: alias) }
            if let container = old.container { containers.remove(index, at: container) }
        }
        guard let port, !port.aliases.isEmpty || port.container != nil else { return }
        let own = port.aliases.map { PortPath(device: port.path.device, name: $0.lowercased()) }
        for alias in own { aliases[alias, default: []].insert(index) }
        if let container = port.container { containers[container, default: []].insert(index) }
        keys[index] = (own, port.container)
    }

    /// All ports of the container at a port.
    package func siblings(of index: Int32) -> Set<Int32> { keys[index]?.container.flatMap { containers[$0] } ?? [] }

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
        setAliases(of: index, nil)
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

extension TreeDictionary where Value == Set<Int32> {
    fileprivate mutating func remove(_ index: Int32, at key: Key) {
        self[key]?.remove(index)
        if self[key]?.isEmpty == true { self[key] = nil }
    }
}
