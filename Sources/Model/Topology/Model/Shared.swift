// SPDX-License-Identifier: Apache-2.0

/// A boxed value. Copying a tree node costs one retain per value, and the compiler specializes only one tree type. With
/// one per value type, this module took 50% longer to build.
///
/// Sendable because its subclasses hold Sendable values that never change while they are shared.
class Shared: @unchecked Sendable, Equatable {
    func equals(_ other: Shared) -> Bool { false }

    static func == (a: Shared, b: Shared) -> Bool { a === b || a.equals(b) }
}

/// The typed box. A tree holds values of one type, so readers know the type. Sendable because its value is, and is constant.
final class SharedValue<Value: Sendable & Equatable>: Shared, @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }

    override func equals(_ other: Shared) -> Bool { value == other.as(Value.self) }
}

extension Shared {
    func `as`<Value: Sendable & Equatable>(_: Value.Type) -> Value {
        unsafeDowncast(self, to: SharedValue<Value>.self).value
    }
}
