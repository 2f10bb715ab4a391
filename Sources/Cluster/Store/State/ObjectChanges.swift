// SPDX-License-Identifier: Apache-2.0
import Topology

/// The objects that a transaction has changed so far, each with its first and its latest value.
struct ObjectChanges {
    /// In no particular order. No object is as it was before.
    private(set) var all: [ObjectChange] = []
    /// Positions in ``all``, except the first: most transactions change a single object.
    private var places = [ObjectKey: Int]()

    mutating func note(_ key: ObjectKey, before: TopologyObject?, after: TopologyObject?) {
        guard let place = all.first?.key == key ? 0 : places[key] else {
            if !all.isEmpty { places[key] = all.count }
            return all.append(ObjectChange(key: key, before: before, after: after))
        }
        all[place].after = after
        guard all[place].before == after else { return }
        places[key] = nil
        let last = all.removeLast()
        guard place < all.count else { return }
        all[place] = last
        places[last.key] = place == 0 ? nil : place
    }
}
