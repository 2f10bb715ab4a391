// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Table of rows that packets teach. If two rows have the same key, the later stamp wins.
///
/// Each host replicates an entry in use once an eighth of its lifetime has passed. Hosts that only receive it keep it an eighth
/// longer than its lifetime.
final class LearnedRows<Key: LearnedKey>: RowTable {
    private struct Entry {
        var key: Key
        var value: Key.Value
        var stamp: RowStamp
        /// Last use on any host, as far as known here.
        var used: UInt64
        /// When this host last sent or received the entry.
        var lastNotified: UInt64
        /// Last use that was replicated. Rows carry this time, so all hosts agree on it.
        var replicatedUse: UInt64
        /// Whether the entry is in the digest. All hosts remove it when its lifetime after `replicatedUse` is over,
        /// even if they saw later use. Otherwise the tables would seem to differ.
        var isCounted = false
        var entry: UInt64 = 0
        /// Whether packets on this host taught it last, not another host.
        var isOwn: Bool
        /// Whether its confirmation was already requested.
        var isConfirming = false
        var isTaken = true
        /// Whether the value no longer applies (``LearnedKey/validity(_:)``).
        var isOver = false
        var expires: UInt64 { used &+ lifetime &+ (isOwn ? 0 : lifetime / 8) }
        var lifetime: UInt64 { Key.lifetime(value) }
        var row: Row { Row(key: key, value: value, stamp: stamp, used: used) }
    }
    private struct State {
        var places: [Key: Int32] = [:]
        /// Places by the entries' secondary keys.
        var secondaryPlaces: [UInt64: Int32] = [:]
        /// The entry that has lost a secondary key last, and gets it when the winner goes.
        var runnersUp: [UInt64: Int32] = [:]
        var losers: Set<Key> = []
        /// Places by the key of a shared list.
        var lists: [UInt64: [Int32]] = [:]
        var entries: [Entry] = []
        var free: [Int32] = []
        var stamps = RowStamps()
        var digest = TableDigest()
        /// The most entries since ``trim()`` last released memory.
        var peak = 0

        /// Releases the memory of a burst once half of its entries are gone. Entries keep their places, because the replication
        /// log names them. New ones fill the lowest places, so that the highest become free.
        mutating func trim() {
            peak = max(peak, places.count)
            guard entries.count > 1024, peak > 2 * places.count else { return }
            peak = places.count
            let end = entries.lastIndex(where: \.isTaken).map { $0 + 1 } ?? 0
            if end < entries.count { entries = Array(entries[..<end]) }
            free = free.filter { $0 < end }.sorted(by: >)
            places.trim()
            secondaryPlaces.trim()
            runnersUp.trim()
        }
    }
    private let state = Mutex(State())
    private let replicationLog: ReplicationLog
    private let bounds: LearnedBounds
    private let ended: EndedRows?
    private let shortages: Shortages
    private let changed: Observer?

    /// Called for each entry that is added, removed or replaced by another value. The table is locked meanwhile.
    typealias Observer = @Sendable (Key, _ old: Key.Value?, _ new: Key.Value?) -> Void

    /// An entry with its times.
    struct Row {
        var key: Key
        var value: Key.Value
        var stamp: RowStamp
        var used: UInt64
    }

    init(
        _ replicationLog: ReplicationLog, _ shortages: Shortages, _ bounds: LearnedBounds = LearnedBounds(Key.limits),
        ended: EndedRows? = nil, changed: Observer? = nil
    ) {
        self.shortages = shortages
        self.replicationLog = replicationLog
        self.bounds = bounds
        self.ended = ended
        self.changed = changed
    }

    var digest: TableDigest { state.withLock { $0.digest } }
    var count: Int { state.withLock { $0.places.count } }
    var placeCount: Int { state.withLock { $0.entries.count } }
    func set(_ stamps: RowStamps) { state.withLock { $0.stamps = stamps } }

    subscript(_ key: Key) -> Key.Value? {
        state.withLock { state in
            guard let place = state.places[key], !state.entries[Int(place)].isOver else { return nil }
            return state.entries[Int(place)].value
        }
    }

    /// The value of an entry that another host has taught last and still uses. That host repeats it after an eighth of its
    /// lifetime.
    func keptElsewhere(_ key: Key, now: UInt64) -> Key.Value? {
        state.withLock { state in
            guard let entry = state.places[key].map({ state.entries[Int($0)] }), !entry.isOwn else { return nil }
            return now < entry.used &+ entry.lifetime / 6 ? entry.value : nil
        }
    }

    func row(_ key: Key) -> Row? { state.withLock { state in state.places[key].map { state.entries[Int($0)].row } } }

    /// Finds an entry by one of its secondary keys.
    func entry(secondaryKey: UInt64) -> Row? {
        state.withLock { state in state.secondaryPlaces[secondaryKey].map { state.entries[Int($0)].row } }
    }

    /// The entry that has lost a secondary key last.
    func runnerUp(secondaryKey: UInt64) -> Row? {
        state.withLock { state in state.runnersUp[secondaryKey].map { state.entries[Int($0)].row } }
    }

    /// The entries that have lost a secondary key since the last call.
    func takeLosers() -> Set<Key> { state.withLock { exchange(&$0.losers, with: []) } }

    /// Calls `body` with each entry until it returns false. The table isn't locked meanwhile.
    func visit(_ body: (Row) -> Bool) {
        var next: Int? = 0
        while let first = next {
            let part: [Entry]
            (part, next) = slice(from: first)
            for entry in part where entry.isTaken && !body(entry.row) { return }
        }
    }

    /// A copy of some places, and the place that follows. A reference to the whole array would make the next change copy it.
    private func slice(from first: Int) -> ([Entry], next: Int?) {
        state.withLock { state in
            let end = min(first + StateLimits.expiryStep, state.entries.count)
            return (state.entries[min(first, end)..<end].map(\.self), end < state.entries.count ? end : nil)
        }
    }

    /// The limit that keeps a new entry out.
    func shortage(for key: Key, _ value: Key.Value) -> Shortage? {
        row(key) != nil || bounds.hasRoom(key.port(value)) ? nil : Shortage(Key.resource, of: key.port(value))
    }

    /// Keys of the valid entries in a shared list.
    func keys(of list: UInt64) -> [Key] {
        state.withLock { state in
            (state.lists[list] ?? []).compactMap { place in
                let entry = state.entries[Int(place)]
                return entry.isOver ? nil : entry.key
            }
        }
    }

    private func toggle(_ state: inout State, _ place: Int32, isAdded: Bool, _ now: UInt64) {
        let entry = state.entries[Int(place)]
        if entry.isCounted == isAdded { return }
        state.entries[Int(place)].isCounted = isAdded
        let value = mix(entry.stamp.bits, Key.digest(entry.value))
        if isAdded {
            state.digest.add(key: entry.key.digestKey, value: value, origin: entry.stamp.origin, now)
        } else {
            state.digest.remove(key: entry.key.digestKey, value: value, origin: entry.stamp.origin, now)
        }
    }

    private func put(_ state: inout State, _ entry: Entry, _ now: UInt64) -> Int32? {
        let port = entry.key.port(entry.value)
        let place: Int32
        if let known = state.places[entry.key] {
            let old = state.entries[Int(known)].value
            if entry.key.port(old) != port {
                guard take(port) else { return nil }
                bounds.give(back: entry.key.port(old))
            }
            if old != entry.value { changed?(entry.key, old, entry.value) }
            toggle(&state, known, isAdded: false, now)
            dropSecondaryKeys(&state, known)
            state.entries[Int(known)] = entry
            place = known
        } else {
            guard take(port) else { return nil }
            changed?(entry.key, nil, entry.value)
            if let free = state.free.popLast() {
                place = free
                state.entries[Int(place)] = entry
            } else {
                place = Int32(state.entries.count)
                state.entries.append(entry)
            }
            state.places[entry.key] = place
            if let list = entry.key.list { state.lists[list, default: []].append(place) }
        }
        claimSecondaryKeys(&state, place)
        toggle(&state, place, isAdded: true, now)
        return place
    }

    private func take(_ port: Tag) -> Bool {
        if bounds.take(port) { return true }
        shortages.note(Shortage(Key.resource, of: port))
        return false
    }

    /// Returns whether the entry has won a key that it lacked.
    @discardableResult
    private func claimSecondaryKeys(_ state: inout State, _ place: Int32) -> Bool {
        let entry = state.entries[Int(place)]
        var hasWon = false
        for key in entry.key.secondaryKeys(entry.value) {
            if let rank = Key.rank(entry.value, entry.stamp), let held = state.secondaryPlaces[key] {
                let rival = state.entries[Int(held)]
                let rivalRank =
                    entry.key.excludes(entry.value, rival.key, rival.value) ? rank : Key.rank(rival.value, rival.stamp)
                let loses = (rivalRank ?? 0, rival.stamp) >= (rank, entry.stamp)
                if held != place {
                    state.runnersUp[key] = loses ? place : held
                    if Key.notesLosers { state.losers.insert(loses ? entry.key : rival.key) }
                }
                if loses { continue }
            }
            (state.secondaryPlaces[key], hasWon) = (place, true)
        }
        return hasWon
    }

    private func announce(_ state: inout State, _ place: Int32, _ newEntries: inout NewLogEntries) {
        for _ in 0..<state.entries[Int(place)].key.logEntries {
            state.entries[Int(place)].entry = replicationLog.append(RowHandle(Key.kind, place), true, &newEntries)
        }
    }

    private func dropSecondaryKeys(_ state: inout State, _ place: Int32) {
        let entry = state.entries[Int(place)]
        for key in entry.key.secondaryKeys(entry.value) {
            if state.runnersUp[key] == place { state.runnersUp[key] = nil }
            if state.secondaryPlaces[key] == place {
                state.secondaryPlaces[key] = state.runnersUp.removeValue(forKey: key)
            }
        }
    }

    private func remove(_ state: inout State, _ place: Int32, _ now: UInt64) {
        let entry = state.entries[Int(place)]
        changed?(entry.key, entry.value, nil)
        toggle(&state, place, isAdded: false, now)
        dropSecondaryKeys(&state, place)
        bounds.give(back: entry.key.port(entry.value))
        state.places[entry.key] = nil
        if !state.losers.isEmpty { state.losers.remove(entry.key) }
        if let list = entry.key.list {
            state.lists[list]?.removeAll { $0 == place }
            if state.lists[list]?.isEmpty == true { state.lists[list] = nil }
        }
        state.entries[Int(place)].isTaken = false
        state.entries[Int(place)].entry = 0
        state.free.append(place)
    }

    /// Records what packets on this host teach.
    func learn(_ key: Key, _ value: Key.Value, now: UInt64, _ newEntries: inout NewLogEntries) -> LearnOutcome {
        state.withLock { state in
            let known = state.places[key].map { state.entries[Int($0)] }
            if let known, known.value == value, let place = state.places[key] {
                if Key.rank(value, known.stamp) != nil { claimSecondaryKeys(&state, place) }
                state.entries[Int(place)].used = max(known.used, now)
                state.entries[Int(place)].isConfirming = false
                state.entries[Int(place)].isOwn = true
                // Replicate the entry again well before the other hosts drop it.
                guard now >= known.replicatedUse &+ Key.repeatInterval(value) else { return .known }
                state.entries[Int(place)].lastNotified = now
                state.entries[Int(place)].replicatedUse = now
                toggle(&state, place, isAdded: true, now)
                announce(&state, place, &newEntries)
                return .known
            }
            let stamp = state.stamps.next(after: known?.stamp ?? .none, now: now)
            let entry = Entry(
                key: key, value: value, stamp: stamp, used: now,
                lastNotified: now, replicatedUse: now, isOwn: true)
            guard let place = put(&state, entry, now) else { return .refused }
            announce(&state, place, &newEntries)
            return .news
        }
    }

    /// Changes an entry's value, but hardly its age, so that it doesn't outdate what another host has learned since.
    func amend(_ key: Key, _ value: Key.Value, now: UInt64, _ newEntries: inout NewLogEntries) -> Bool {
        state.withLock { state in
            guard var entry = state.places[key].map({ state.entries[Int($0)] }) else { return false }
            (entry.value, entry.stamp) = (value, state.stamps.next(justAfter: entry.stamp))
            (entry.isCounted, entry.lastNotified) = (false, now)
            if let place = put(&state, entry, now) { announce(&state, place, &newEntries) }
            return true
        }
    }

    /// Removes expired entries. Returns the tags of these and of entries whose value no longer applies.
    func expire(now: UInt64, step: Int) -> [Tag]? {
        state.withLock { state in
            if step == 0 { state.trim() }
            let places = state.entries.indices.dropFirst(step * StateLimits.expiryStep).prefix(StateLimits.expiryStep)
            if places.isEmpty { return nil }
            var tags: [Tag] = []
            for place in places where state.entries[place].isTaken {
                if state.entries[place].isCounted,
                    state.entries[place].replicatedUse &+ state.entries[place].lifetime <= now
                {
                    toggle(&state, Int32(place), isAdded: false, now)
                    state.digest.awaitExpiry(key: state.entries[place].key.digestKey, now)
                }
                if state.entries[place].expires <= now {
                    tags.append(state.entries[place].key.tag)
                    remove(&state, Int32(place), now)
                } else if let valid = Key.validity(state.entries[place].value), !state.entries[place].isOver,
                    state.entries[place].used &+ valid <= now
                {
                    state.entries[place].isOver = true
                    tags.append(state.entries[place].key.tag)
                }
            }
            return Key.decidesFlows ? tags : []
        }
    }

    /// Entries that expire soon. Each is returned once, so that its users can confirm it.
    func expiring(now: UInt64) -> [Learned] {
        let soon = now &+ StateLimits.confirmNanoseconds
        return state.withLock { state in
            var list: [Learned] = []
            for place in state.entries.indices {
                let entry = state.entries[place]
                guard entry.isTaken, entry.expires <= soon, !entry.isConfirming else { continue }
                state.entries[place].isConfirming = true
                if let learned = entry.key.learned(entry.value) { list.append(learned) }
            }
            return list
        }
    }

    /// Calls `body` with each valid entry and the end of its time.
    func forEach(_ body: (Key, Key.Value, UInt64) -> Void) {
        let entries = state.withLock { $0.entries }
        for entry in entries where entry.isTaken && !entry.isOver {
            body(entry.key, entry.value, entry.used &+ (Key.validity(entry.value) ?? entry.lifetime))
        }
    }

    /// Removes an entry. Returns whether there was one.
    func forget(_ key: Key, now: UInt64) -> Bool {
        state.withLock { state in
            guard let place = state.places[key] else { return false }
            remove(&state, place, now)
            return true
        }
    }

    /// Writes a row with the use that all hosts know.
    private func write(_ entry: Entry, _ now: UInt64, into out: inout ByteWriter) {
        out.number(RowForm.head(Key.kind, entry.key.family))
        entry.key.write(entry.value, into: &out)
        out.number(entry.stamp.bits)
        out.age(now, entry.replicatedUse)
    }

    private func read(
        _ reader: inout ByteReader, _ form: UInt8, older: UInt64 = 0
    ) throws(MalformedBytes) -> (key: Key, value: Key.Value, stamp: RowStamp, age: UInt64) {
        let key = try Key(reading: &reader, form)
        return try (key, key.value(reading: &reader), RowStamp(bits: reader.number()), reader.age(plus: older))
    }

    func skip(_ reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) { _ = try read(&reader, form) }

    func encode(_ place: Int32, entry: UInt64, now: UInt64, into out: inout ByteWriter) {
        let found = state.withLock { state -> Entry? in
            guard state.entries.indices.contains(Int(place)) else { return nil }
            let found = state.entries[Int(place)]
            return found.isTaken && found.entry == entry ? found : nil
        }
        if let found { write(found, now, into: &out) }
    }

    func merge(
        _ reader: inout ByteReader, _ form: UInt8, older: UInt64, now: UInt64, _ news: inout Set<Tag>
    ) throws(MalformedBytes) -> RowEffect {
        let (key, value, stamp, age) = try read(&reader, form, older: older)
        if let ended, ended.mayRefuse(stamp),
            key.isEnded(value, { ended.refuses($0, $1, in: $2, stamp: stamp, age: age, now: now) })
        {
            return .none
        }
        let used = now > age ? now - age : 0
        var effect = RowEffect.none
        let isNews = state.withLock { state in
            state.stamps.follow(stamp.milliseconds, now: now)
            let entry = Entry(
                key: key, value: value, stamp: stamp, used: used, lastNotified: now, replicatedUse: used, isOwn: false)
            guard age < entry.lifetime + entry.lifetime / 8 else {
                // An older version may have a longer lifetime, as when a journal has a connection and then its end.
                guard let place = state.places[key], state.entries[Int(place)].stamp < stamp else { return false }
                remove(&state, place, now)
                return true
            }
            if let place = state.places[key] {
                let known = state.entries[Int(place)]
                guard stamp >= known.stamp else { return false }
                // Equal stamps can differ in value, if two hosts have the same number. All hosts then choose the greater
                // digest.
                if stamp == known.stamp,
                    known.value == value || Key.digest(value) < Key.digest(known.value)
                {
                    guard known.value == value else { return false }
                    let hasWon = Key.rank(value, stamp) != nil && claimSecondaryKeys(&state, place)
                    guard used > known.replicatedUse else { return hasWon }
                    effect = .changed
                    state.entries[Int(place)].replicatedUse = used
                    state.entries[Int(place)].lastNotified = now
                    if used &+ known.lifetime > now { toggle(&state, place, isAdded: true, now) }
                    guard used > known.used else { return hasWon }
                    state.entries[Int(place)].used = used
                    state.entries[Int(place)].isOwn = false
                    state.entries[Int(place)].isConfirming = false
                    return hasWon
                }
                effect = .changed
                return put(&state, entry, now) != nil && known.value != value
            }
            return put(&state, entry, now) != nil
        }
        if isNews { news.formUnion(key.tags(value)) }
        return isNews ? .changed : effect
    }

    func renew(
        _ reader: inout ByteReader, _ form: UInt8, before: UInt64, now: UInt64, into out: inout ByteWriter
    ) throws(MalformedBytes) {
        let key = try read(&reader, form).key
        let found = state.withLock { state in state.places[key].map { state.entries[Int($0)] } }
        if let found, found.lastNotified <= before, found.expires > now { write(found, now, into: &out) }
    }

    func find(
        _ reader: inout ByteReader, _ form: UInt8, now: UInt64, into out: inout ByteWriter
    ) throws(MalformedBytes) {
        write(try Key(reading: &reader, form), now: now, into: &out)
    }

    /// Appends the row with a key, if there is one.
    func write(_ key: Key, now: UInt64, into out: inout ByteWriter) {
        let found = state.withLock { state in state.places[key].map { state.entries[Int($0)] } }
        if let found { write(found, now, into: &out) }
    }

    func encode(
        buckets: [Bool], selection: RowSelection, from place: Int32, bytes limit: Int, now: UInt64,
        into out: inout ByteWriter
    ) -> Int32? {
        var next: Int? = Int(max(0, place))
        while let first = next {
            let part: [Entry]
            (part, next) = slice(from: first)
            for (place, entry) in zip(first..., part) {
                let end = entry.replicatedUse &+ entry.lifetime
                let differs = buckets[TableDigest.bucket(entry.key.digestKey)]
                // No checksum covers an entry in its last eighth.
                let isSelected =
                    selection == .settled
                    ? differs && end > now &+ StateLimits.comparedNanoseconds
                    : (differs || !entry.isCounted) && end &+ entry.lifetime / 8 > now
                guard entry.isTaken, isSelected else { continue }
                write(entry, now, into: &out)
                if out.bytes.count >= limit { return Int32(place + 1) }
            }
        }
        return nil
    }
}
