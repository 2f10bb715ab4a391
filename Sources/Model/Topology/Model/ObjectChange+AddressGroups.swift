// SPDX-License-Identifier: Apache-2.0
import Wire

/// An update of an address group counts as the addresses that it adds and removes. A block list has tens of thousands of
/// addresses, of which a refresh changes a few.
extension ObjectChange {
    /// The first command format whose nodes undo such an update by its difference.
    package static let differencesFormat: UInt8 = 16

    /// The same change without the addresses that both versions of a group have.
    package var reducedToDifference: ObjectChange {
        guard var old = before?.as(AddressGroup.self), var new = after?.as(AddressGroup.self) else { return self }
        let removed = old.members.subtracting(new.members)
        new.members.subtract(old.members)
        old.members = removed
        return ObjectChange(key: key, before: TopologyObject(old), after: TopologyObject(new))
    }
}

extension AddressGroup {
    /// The group without an earlier update; `nil` if a later update has changed some of the same addresses.
    func undoing(from old: AddressGroup, to new: AddressGroup) -> AddressGroup? {
        let (added, removed) = (new.members.subtracting(old.members), old.members.subtracting(new.members))
        if ownership == old.ownership, members.isDisjoint(with: added), members.isSuperset(of: removed) { return self }
        guard ownership == new.ownership, members.isSuperset(of: added), members.isDisjoint(with: removed) else {
            return nil
        }
        var group = self
        group.ownership = old.ownership
        group.members = members.subtracting(added).union(removed)
        return group
    }
}
