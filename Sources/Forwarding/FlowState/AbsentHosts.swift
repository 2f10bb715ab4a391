// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Wire

/// A set of hosts that packet threads read. It is nearly always empty, and then needs no lock.
struct AbsentHosts: ~Copyable {
    /// Whether each host's absence is confirmed.
    private let hosts = Mutex<[Tag: Bool]>([:])
    private let isEmpty = Atomic(true)

    func contains(_ host: Tag) -> Bool { !isEmpty.load(ordering: .acquiring) && hosts.withLock { $0[host] != nil } }

    func isConfirmed(_ host: Tag) -> Bool { !isEmpty.load(ordering: .acquiring) && hosts.withLock { $0[host] == true } }

    var hasUnconfirmed: Bool { !isEmpty.load(ordering: .acquiring) && hosts.withLock { $0.values.contains(false) } }

    /// Returns the hosts that have changed.
    func set(_ absent: Set<Tag>, confirmed: Set<Tag>) -> Set<Tag> {
        let new = Dictionary(uniqueKeysWithValues: absent.map { ($0, confirmed.contains($0)) })
        let old = hosts.withLock { exchange(&$0, with: new) }
        isEmpty.store(new.isEmpty, ordering: .releasing)
        return absent.union(old.keys).filter { old[$0] != new[$0] }
    }
}
