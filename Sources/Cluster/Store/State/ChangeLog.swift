// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// One change of the cluster: who made it, and the objects before and after.
package struct ChangeRecord: Sendable, Equatable {
    /// A change of something that is no object of the topology, such as a key or a member.
    package struct Event: Sendable, Equatable {
        package var kind: String
        package var name: String
        package var text: String
    }

    /// The index of its log entry.
    package let revision: UInt64
    /// Seconds since the Unix epoch.
    package let time: Int64
    /// See ``Transaction/caller``.
    package let caller: String
    /// Whether a node made it by itself, or machines only came and went.
    package let isAutomatic: Bool
    package let events: [Event]
    /// Encoded, which takes a fraction of the memory.
    fileprivate let objects: [UInt8]

    package var author: ChangeAuthor { ChangeAuthor(stored: caller) }

    /// Whether it only updates address groups, as a timer that refreshes a block list does.
    fileprivate var isListUpdate: Bool {
        var reader = ByteReader(objects)
        while !reader.isAtEnd {
            guard (try? ObjectKey(from: &reader))?.kind == AddressGroup.kind, (try? reader.data())?.isEmpty == false,
                (try? reader.data())?.isEmpty == false
            else { return false }
        }
        return events.isEmpty
    }

    /// In order of their keys. An updated address group may have only the addresses that differ.
    package func changes(where isWanted: (ObjectKey) -> Bool = { _ in true }) throws(MalformedBytes) -> [ObjectChange] {
        func object(_ bytes: [UInt8]) throws(MalformedBytes) -> TopologyObject? {
            var reader = ByteReader(bytes)
            return bytes.isEmpty ? nil : try TopologyObject(from: &reader)
        }
        var reader = ByteReader(objects)
        var changes: [ObjectChange] = []
        while !reader.isAtEnd {
            let (key, before, after) = (try ObjectKey(from: &reader), try reader.data(), try reader.data())
            if isWanted(key) {
                changes.append(ObjectChange(key: key, before: try object(before), after: try object(after)))
            }
        }
        return changes.sorted { $0.key < $1.key }
    }
}

extension ChangeRecord {
    init(
        _ transaction: Transaction, at revision: UInt64, _ changes: [ObjectChange], events: [Event],
        isByTenant: @autoclosure () -> Bool = false
    ) {
        var out = ByteWriter()
        for change in changes {
            change.key.encode(&out)
            for object in [change.before, change.after] {
                var own = ByteWriter()
                object?.encode(&own)
                out.data(own.bytes)
            }
        }
        var caller = transaction.caller ?? "unknown"
        // Pods start and stop through the socket, and nodes collect their bindings.
        if changes.allSatisfy(\.isPodBinding), let tenant = changes.first?.key.tenant,
            case let author = ChangeAuthor(stored: caller),
            author.principal.isNode || author.principal == .localOperator
        {
            caller = ChangeAuthor(.kubernetes(tenant: tenant), origin: author.origin).description
        }
        let principal = ChangeAuthor(stored: caller).principal
        let isOfMachines =
            changes.allSatisfy { $0.isOfMachine && ($0.before ?? $0.after)?.content.manager != nil } && !isByTenant()
        self.init(
            revision: revision, time: transaction.time, caller: caller,
            isAutomatic: events.isEmpty && (isOfMachines || principal.isNode || principal.isKubernetes),
            events: events,
            // Without spare capacity, which the bound in bytes wouldn't count.
            objects: out.bytes.withUnsafeBytes { Array($0) })
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(
            revision: try reader.longCount(), time: try reader.time(), caller: try reader.text(),
            isAutomatic: try reader.flag(),
            events: try reader.list { reader throws(MalformedBytes) in
                Event(kind: try reader.text(), name: try reader.text(), text: try reader.text())
            }, objects: try reader.data())
    }

    func encode(_ out: inout ByteWriter) {
        out.count(revision)
        out.number(UInt64(bitPattern: time))
        out.text(caller)
        out.flag(isAutomatic)
        out.list(events) { out, event in for text in [event.kind, event.name, event.text] { out.text(text) } }
        out.data(objects)
    }
}

/// The history that the cluster keeps. Each caller and each Kubernetes cluster has a lane, and other automatic changes share one,
/// so nobody pushes out the records of another. A caller's updates of address groups have a second lane. No decision of the log reads it, so it isn't part of the digest.
package struct ChangeLog: Sendable {
    private struct Lane {
        var revisions: [UInt64] = []
        var bytes = 0
    }

    /// The first command format with a history, trials and the use of keys.
    package static let format: UInt8 = 8
    static let mostInLane = 1000
    /// Beyond this, the largest lane loses its oldest records.
    static let mostBytes = 16 << 20
    private static let bytesOfRecord = 256

    private var records = TreeDictionary<UInt64, ChangeRecord>()
    private var lanes: [String: Lane] = [:]
    private var bytes = 0

    package subscript(revision: UInt64) -> ChangeRecord? { records[revision] }
    /// Oldest first.
    package var revisions: [UInt64] { records.keys.sorted() }

    /// Returns the name of its lane.
    @discardableResult
    mutating func insert(_ record: ChangeRecord) -> String {
        let principal = record.author.principal
        var name = record.isAutomatic && !principal.isKubernetes ? "automatic" : principal.description
        if !record.isAutomatic, record.isListUpdate { name = "lists of " + name }
        let place = lanes[name]?.revisions.lastIndex { $0 < record.revision } ?? -1
        lanes[name, default: Lane()].revisions.insert(record.revision, at: place + 1)
        lanes[name]?.bytes += record.objects.count + Self.bytesOfRecord
        bytes += record.objects.count + Self.bytesOfRecord
        records[record.revision] = record
        return name
    }

    /// Returns the revisions that made room.
    mutating func add(_ record: ChangeRecord, keeping needed: [UInt64]) -> [UInt64] {
        func isKept(_ revision: UInt64) -> Bool { revision == record.revision || needed.contains(revision) }
        let own = insert(record)
        var dropped: [UInt64] = []
        if lanes[own]?.revisions.count ?? 0 > Self.mostInLane, let old = dropOldest(of: own, isKept) {
            dropped.append(old)
        }
        // Records of trials can't go, so they mustn't push out all others either.
        let room = needed.reduce(Self.mostBytes) { $0 + (records[$1]?.objects.count ?? 0) }
        while bytes > room,
            let largest = lanes.filter({ !$0.value.revisions.allSatisfy(isKept) }).max(by: {
                ($0.value.bytes, $0.key) < ($1.value.bytes, $1.key)
            })?.key,
            let old = dropOldest(of: largest, isKept)
        { dropped.append(old) }
        return dropped
    }

    private mutating func dropOldest(of name: String, _ isKept: (UInt64) -> Bool) -> UInt64? {
        guard let place = lanes[name]?.revisions.firstIndex(where: { !isKept($0) }),
            let revision = lanes[name]?.revisions.remove(at: place),
            let record = records.removeValue(forKey: revision)
        else { return nil }
        lanes[name]?.bytes -= record.objects.count + Self.bytesOfRecord
        bytes -= record.objects.count + Self.bytesOfRecord
        if lanes[name]?.revisions.isEmpty == true { lanes[name] = nil }
        return revision
    }
}

extension ObjectChange {
    fileprivate var isPodBinding: Bool {
        before?.as(Port.self)?.owner == KubernetesCluster.owner && after != nil && isOfMachine
    }
}
