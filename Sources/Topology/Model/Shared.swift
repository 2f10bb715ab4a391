// SPDX-License-Identifier: Apache-2.0

/// A value behind one reference. A tree's node that is copied then costs one count a value, and trees of all kinds of values
/// are one type, which the compiler makes once: with one for each kind of value this room took half as long again to build.
///
/// Sendable, as its only subclass holds one constant that is.
class Shared: @unchecked Sendable, Equatable {
    fileprivate func equals(_ other: Shared) -> Bool { false }

    static func == (a: Shared, b: Shared) -> Bool { a === b || a.equals(b) }
}

/// The value. Who reads one from a tree knows its type: a tree holds values of one type.
final class SharedValue<Value: Sendable & Equatable>: Shared, @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }

    override fileprivate func equals(_ other: Shared) -> Bool { value == other.as(Value.self) }
}

extension Shared {
    func `as`<Value: Sendable & Equatable>(_: Value.Type) -> Value {
        unsafeDowncast(self, to: SharedValue<Value>.self).value
    }
}
