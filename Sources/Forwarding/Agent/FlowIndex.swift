// SPDX-License-Identifier: Apache-2.0
import Datapath
import Simulation
import Synchronization
import Wire

/// An installed flow.
struct FlowRecord {
    var id: FlowID
    /// Key of the packet that the flow was decided for. Re-evaluation starts from it.
    var sample: FlowKey
    /// Position of the mask in the index's list.
    var mask: Int32
    var actions: [Action]
    var installed: UInt64
    var statistics = FlowStatistics()
    /// Whether it was installed in advance for packets that may arrive by tunnel. Such a flow doesn't expire.
    var isStanding: Bool
    var set: Int32 = -1
    var nextInSet: Int32 = -1
    var previousInSet: Int32 = -1
    /// The reason why it drops its packets, if it does.
    var drop: DropReason?
    var account: FlowAccount?
    /// The first tag that belongs to a connection, in the list of own tags; -1: none.
    var firstOwn: Int32 = -1
    var isLive = true
    /// Whether it waits in a queue of the ``Backlog``.
    var isQueued = Backlog.ByCause(false)
    /// Whether its simulation took more than ``AgentLimits/freeRuleSteps``.
    var isExpensive = false
    /// See `Tracking`.
    var isWide = false
    var isPermanent = false
    /// The share that counts it; `nil` for flows of tunnels.
    var tenantShare: TenantShare?
}

/// The flows of one packet thread, found by id and by tag.
///
/// Flows on the same path have the same tags and mostly the same actions, so both are stored once. A flow joins the **tag set** of its
/// path, and a tag leads to the sets that contain it. Adding a flow takes two table lookups and a place in a slab. Tags of connections,
/// which hardly any two flows share, lead to flows one by one.
struct FlowIndex: ~Copyable {
    private struct TagSet {
        var tags: [Tag]
        var hash: UInt64
        var firstFlow: Int32 = -1
        var count = 0
        /// The latest lists of actions of the set's flows, to be shared by equal ones.
        var actions: [[Action]] = []
    }
    /// Maximum number of action lists that a set remembers.
    private static let actionsPerSet = 8

    private var records = Slab<FlowRecord>()
    /// Slots by folded id.
    private var byID = HashIndex()
    private var sets: [TagSet] = []
    private var freeSets: [Int32] = []
    /// Sets by the hash of their tags.
    private var setOfHash = HashIndex()
    private var setsOfTag: [Tag: Set<Int32>] = [:]
    /// A tag of a connection, linked into two lists: that of its flow and that of all flows with the tag.
    private struct OwnTag {
        var tag: UInt64
        var flow: Int32
        var nextOfFlow: Int32
        var nextOfTag: Int32
    }
    private var ownTags = Slab<OwnTag>()
    private var firstOfTag = HashIndex()
    /// Number of flows by ingress port. Port numbers are small.
    private var countOfPort: [Int] = []
    /// Distinct masks; records name theirs by position, since there are few.
    private var masks: [FlowMask] = []

    deinit {
        for slot in 0..<records.end where records[slot].pointee.isLive { records[slot].deinitialize(count: 1) }
    }

    var count: Int { byID.count }

    func count(ofPort port: UInt32) -> Int { countOfPort.indices.contains(Int(port)) ? countOfPort[Int(port)] : 0 }

    private mutating func countFlow(_ port: UInt32, _ change: Int) {
        let port = Int(port)
        if countOfPort.count <= port { countOfPort += Array(repeating: 0, count: port + 1 - countOfPort.count) }
        countOfPort[port] += change
    }

    /// Changes the tags of a flow, and nothing else.
    mutating func retag(_ id: FlowID, _ tags: [Tag], own: [Tag] = []) {
        guard let slot = find(id) else { return }
        unlinkOwn(slot)
        linkOwn(slot, own)
        let set = self.set(of: tags)
        guard records[slot].pointee.set != set else { return }
        unlink(slot)
        link(slot, set)
    }

    func find(_ id: FlowID) -> Int32? { byID[id.folded].map { Int32($0) } }

    subscript(_ slot: Int32) -> FlowRecord { records[slot].pointee }

    func mask(of record: FlowRecord) -> FlowMask { masks[Int(record.mask)] }

    /// Updates the counters of a flow, and returns the former ones.
    @discardableResult
    func setStatistics(_ statistics: FlowStatistics, of id: FlowID) -> (slot: Int32, before: FlowStatistics)? {
        find(id).map { ($0, exchange(&records[$0].pointee.statistics, with: statistics)) }
    }

    /// Adds a flow, or updates the actions and tags of the flow with that id. Equal lists of actions are shared: `flow.actions` becomes the
    /// common instance.
    mutating func put(
        _ flow: inout Flow, sample: FlowKey, now: UInt64, isStanding: Bool, tags: [Tag], own: [Tag] = [],
        drop: DropReason? = nil, account: FlowAccount? = nil, share tenantShare: TenantShare? = nil,
        isExpensive: Bool = false
    ) {
        let set = self.set(of: tags)
        flow.actions = share(flow.actions, set)
        let slot: Int32
        if let known = find(flow.id) {
            slot = known
            // A set is removed with its last flow, so a flow that stays in its set must not leave it for a moment.
            if records[slot].pointee.set != set {
                unlink(slot)
                link(slot, set)
            }
            records[slot].pointee.actions = flow.actions
            records[slot].pointee.sample = sample
            if isStanding { records[slot].pointee.isStanding = true }
            unlinkOwn(slot)
        } else {
            slot = records.take()
            let record = FlowRecord(
                id: flow.id, sample: sample, mask: intern(flow.mask), actions: flow.actions, installed: now,
                isStanding: isStanding, tenantShare: tenantShare)
            tenantShare?.flows.add(1, ordering: .relaxed)
            records[slot].initialize(to: record)
            byID[flow.id.folded] = UInt64(slot)
            link(slot, set)
            countFlow(sample.inPort, 1)
        }
        records[slot].pointee.isExpensive = isExpensive
        (records[slot].pointee.isWide, records[slot].pointee.isPermanent) = (false, false)
        records[slot].pointee.drop = drop
        records[slot].pointee.account = account
        linkOwn(slot, own)
    }

    mutating func remove(_ id: FlowID) {
        guard let slot = find(id) else { return }
        byID[id.folded] = nil
        unlink(slot)
        unlinkOwn(slot)
        countFlow(records[slot].pointee.sample.inPort, -1)
        records[slot].pointee.tenantShare?.flows.subtract(1, ordering: .relaxed)
        records[slot].pointee.isLive = false
        // A free place holds no references, so it can be overwritten or discarded.
        records[slot].pointee.tenantShare = nil
        records[slot].pointee.actions = []
        records[slot].pointee.account = nil
        records.give(back: slot)
    }

    /// Visits the flows that have any of the tags, until `body` returns false.
    @inline(__always)
    func visit(with tags: Set<Tag>, _ body: (inout FlowRecord) -> Bool) {
        var found: Set<Int32> = []
        for tag in tags { found.formUnion(setsOfTag[tag] ?? []) }
        var own: Set<Int32> = []
        for tag in tags {
            var node = firstOfTag[tag.bits].map { Int32($0) } ?? -1
            while node >= 0 {
                let slot = ownTags[node].pointee.flow
                if own.insert(slot).inserted, !body(&records[slot].pointee) { return }
                node = ownTags[node].pointee.nextOfTag
            }
        }
        for set in found {
            var slot = sets[Int(set)].firstFlow
            while slot >= 0 {
                if own.isEmpty || !own.contains(slot), !body(&records[slot].pointee) { return }
                slot = records[slot].pointee.nextInSet
            }
        }
    }

    /// The flows in the next places, for a walk in steps; `nil` at the end. A flow keeps its place.
    func next(_ count: Int, at cursor: inout Int32) -> [FlowID]? {
        guard cursor < records.end else { return nil }
        let places = cursor..<min(records.end, cursor + Int32(count))
        cursor = places.upperBound
        return places.compactMap { records[$0].pointee.isLive ? records[$0].pointee.id : nil }
    }

    /// Returns whether that changed the flow's mark.
    func setQueued(_ isQueued: Bool, _ id: FlowID, for cause: Backlog.Cause) -> Bool {
        find(id).map { exchange(&records[$0].pointee.isQueued[cause], with: isQueued) != isQueued } ?? false
    }

    func setKind(of id: FlowID, isWide: Bool, isPermanent: Bool) {
        if let slot = find(id) {
            (records[slot].pointee.isWide, records[slot].pointee.isPermanent) = (isWide, isPermanent)
        }
    }

    mutating func trim() {
        records.trim()
        ownTags.trim()
        setsOfTag.trim()
    }

    func forEach(_ body: (borrowing FlowRecord) -> Void) {
        for slot in 0..<records.end where records[slot].pointee.isLive { body(records[slot].pointee) }
    }

    private mutating func intern(_ mask: FlowMask) -> Int32 {
        for (index, known) in masks.enumerated().reversed() where known == mask { return Int32(index) }
        masks.append(mask)
        return Int32(masks.count - 1)
    }

    private mutating func share(_ actions: [Action], _ set: Int32) -> [Action] {
        for known in sets[Int(set)].actions where known == actions { return known }
        if sets[Int(set)].actions.count == FlowIndex.actionsPerSet { sets[Int(set)].actions.removeFirst() }
        sets[Int(set)].actions.append(actions)
        return actions
    }

    /// The set with these tags in this order, that of the path.
    private mutating func set(of tags: [Tag]) -> Int32 {
        var hash: UInt64 = 0x9e37_79b9_7f4a_7c15
        for tag in tags { hash = mix(hash ^ tag.bits, 0xe703_7ed1_a0b4_28db) }
        while let known = setOfHash[hash] {
            if sets[Int(known)].tags == tags { return Int32(known) }
            hash = mix(hash, 0x8ebc_6af0_9c88_c6e3)
        }
        let set = TagSet(tags: tags, hash: hash)
        let index: Int32
        if let free = freeSets.popLast() {
            index = free
            sets[Int(free)] = set
        } else {
            index = Int32(sets.count)
            sets.append(set)
        }
        setOfHash[hash] = UInt64(index)
        for tag in tags { setsOfTag[tag, default: []].insert(index) }
        return index
    }

    private mutating func linkOwn(_ slot: Int32, _ tags: [Tag]) {
        for tag in tags {
            let node = ownTags.take()
            let head = firstOfTag[tag.bits].map { Int32($0) } ?? -1
            ownTags[node].initialize(
                to: OwnTag(
                    tag: tag.bits, flow: slot, nextOfFlow: records[slot].pointee.firstOwn, nextOfTag: head))
            firstOfTag[tag.bits] = UInt64(node)
            records[slot].pointee.firstOwn = node
        }
    }

    private mutating func unlinkOwn(_ slot: Int32) {
        var node = records[slot].pointee.firstOwn
        records[slot].pointee.firstOwn = -1
        while node >= 0 {
            let own = ownTags[node].pointee
            let head = firstOfTag[own.tag].map { Int32($0) } ?? -1
            if head == node {
                firstOfTag[own.tag] = own.nextOfTag >= 0 ? UInt64(own.nextOfTag) : nil
            } else {
                var before = head
                while before >= 0, ownTags[before].pointee.nextOfTag != node {
                    before = ownTags[before].pointee.nextOfTag
                }
                if before >= 0 { ownTags[before].pointee.nextOfTag = own.nextOfTag }
            }
            ownTags.give(back: node)
            node = own.nextOfFlow
        }
    }

    private mutating func link(_ slot: Int32, _ set: Int32) {
        let head = sets[Int(set)].firstFlow
        records[slot].pointee.set = set
        records[slot].pointee.nextInSet = head
        records[slot].pointee.previousInSet = -1
        if head >= 0 { records[head].pointee.previousInSet = slot }
        sets[Int(set)].firstFlow = slot
        sets[Int(set)].count += 1
    }

    private mutating func unlink(_ slot: Int32) {
        let record = records[slot]
        let set = record.pointee.set
        let next = record.pointee.nextInSet
        let previous = record.pointee.previousInSet
        if previous >= 0 { records[previous].pointee.nextInSet = next } else { sets[Int(set)].firstFlow = next }
        if next >= 0 { records[next].pointee.previousInSet = previous }
        sets[Int(set)].count -= 1
        if sets[Int(set)].count == 0 { drop(set) }
    }

    private mutating func drop(_ set: Int32) {
        // If the hash of another set clashed with this one's, that set isn't found any longer and is made again. That costs memory for a
        // while, but is still correct.
        setOfHash[sets[Int(set)].hash] = nil
        for tag in sets[Int(set)].tags {
            setsOfTag[tag]?.remove(set)
            if setsOfTag[tag]?.isEmpty == true { setsOfTag[tag] = nil }
        }
        sets[Int(set)] = TagSet(tags: [], hash: 0)
        freeSets.append(set)
    }
}
