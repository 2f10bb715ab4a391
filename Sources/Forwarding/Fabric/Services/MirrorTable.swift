// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Compiled mirrors, by the ports and devices where they copy packets.
package struct MirrorTable: Sendable {
    /// An enabled mirror.
    package struct Entry: Sendable {
        package let mirror: Mirror
        /// Compiled conditions; `nil`: all packets match.
        package let program: ChainProgram?
        /// The port that gets the copies; -1: an outside host gets them.
        package var target: Int32
        package let tag: Tag
    }

    package private(set) var entries: [Entry] = []
    /// Indices in ``entries``, by port and direction and by device.
    package private(set) var inward: [Int32: [Int32]] = [:]
    package private(set) var outward: [Int32: [Int32]] = [:]
    package private(set) var ofBridge: [Int32: [Int32]] = [:]
    package private(set) var ofRouter: [Int32: [Int32]] = [:]

    package var isEmpty: Bool { entries.isEmpty }

    init() {}

    /// Compiles the mirrors of a topology whose ports and devices have their indices in `tables`.
    ///
    /// - Parameter old: the previous table, whose compiled conditions are reused. It must have the same address groups.
    init(_ topology: Topology, _ tables: FabricTables, after old: MirrorTable?) {
        var known: [DevicePath: Entry] = [:]
        for entry in old?.entries ?? [] { known[entry.mirror.path] = entry }
        for mirror in topology.mirrors.values.sorted(by: { $0.path < $1.path }) where mirror.isEnabled {
            let place = Int32(entries.count)
            var target: Int32 = -1
            if let port = mirror.target.port {
                guard let index = tables.index(of: port) else { continue }
                target = index
            }
            var entry =
                known[mirror.path].flatMap { $0.mirror == mirror ? $0 : nil }
                ?? Entry(
                    mirror: mirror,
                    program: ChainProgram(
                        matching: mirror.conditions, mirror.path, tag: .mirror(mirror.path), tables), target: target,
                    tag: .mirror(mirror.path))
            entry.target = target
            entries.append(entry)
            for source in mirror.sources.sorted() {
                if let path = mirror.port(of: source) {
                    guard let index = tables.index(of: path) else { continue }
                    if mirror.direction != .out { inward[index, default: []].append(place) }
                    if mirror.direction != .in { outward[index, default: []].append(place) }
                } else if let index = tables.indexOfBridge[mirror.device(of: source)] {
                    ofBridge[index, default: []].append(place)
                } else if let index = tables.indexOfRouter[mirror.device(of: source)] {
                    ofRouter[index, default: []].append(place)
                }
            }
        }
    }

    /// Length of the longest bitmap of conditions, words.
    package var words: Int { entries.map { $0.program?.view.words ?? 0 }.max() ?? 0 }
}

extension ChainProgram {
    /// Compiles conditions of which at least one has to match; `nil`: there are none, so all packets match.
    ///
    /// - Parameter owner: the object that has the conditions. Address groups are those of its tenant.
    convenience init?(matching conditions: [Condition], _ owner: DevicePath, tag: Tag, _ tables: FabricTables) {
        if conditions.isEmpty { return nil }
        let lines = conditions.enumerated().map { place, condition in
            ChainSource.Line(place: place, condition: condition, action: .accept, target: -1)
        }
        let source = ChainSource(owner, lines) { name in
            tables.policy.indexOfGroup[DevicePath(tenant: owner.tenant, name: name)] ?? -1
        }
        self.init(source, tag: tag)
    }
}

extension Tag {
    package static func mirror(_ path: DevicePath) -> Tag { Tag(bits: stableHash("mirror \(path)")) }
}

extension TopologyDifference {
    /// Changed mirrors, in their old and new state.
    private func changedMirrors(_ old: Topology, _ new: Topology) -> [Mirror] {
        mirrors.flatMap { path in [old, new].compactMap { $0.mirrors[path] } }
    }

    /// Tags of packets that changed mirrors copied or will copy. A flow only has the tags of mirrors that it met, so a new mirror
    /// needs those of its ports and devices.
    func mirrorTags(from old: Topology, to new: Topology) -> Set<Tag> {
        var tags = Set(mirrors.map(Tag.mirror))
        for mirror in changedMirrors(old, new) {
            for source in mirror.sources {
                let device = mirror.device(of: source)
                if let port = mirror.port(of: source) {
                    tags.insert(.port(port))
                    // Floods reach a port with outbound mirrors separately, not by the bridge's flood key.
                    tags.insert(.flood(bridge: .bridge(device)))
                } else {
                    tags.insert(.bridge(device))
                    tags.insert(.router(device))
                }
            }
        }
        return tags
    }

    /// Ports whose mirrors changed.
    func mirroredPorts(_ old: Topology, _ new: Topology) -> Set<PortPath> {
        Set(changedMirrors(old, new).flatMap { $0.sources.compactMap($0.port) }.filter { new.ports[$0] != nil })
    }
}
