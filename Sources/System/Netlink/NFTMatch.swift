// SPDX-License-Identifier: Apache-2.0

/// One comparison in a rule that ``NFTables`` writes.
package struct NFTMatch: Sendable {
    /// The part of a packet or of its connection that is compared.
    package enum Field: Sendable {
        case linkHeader(offset: UInt32)
        case networkHeader(offset: UInt32)
        case mark, inputIndex, inputName, inputBridgeName, outputName, family
        case connectionDirection, connectionMark, originalZone
    }

    private let field: Field
    private let value: [UInt8]
    private let mask: [UInt8]?
    private var isNegated = false

    /// Compares the field's first bytes.
    package init(_ field: Field, bytes: [UInt8], mask: [UInt8]? = nil) {
        (self.field, value, self.mask) = (field, bytes, mask)
    }

    /// Compares a number in host byte order.
    package init<Number: FixedWidthInteger>(_ field: Field, _ value: Number, mask: Number) {
        self.init(field, bytes: withUnsafeBytes(of: value) { Array($0) }, mask: withUnsafeBytes(of: mask) { Array($0) })
    }

    package var negated: NFTMatch {
        var match = self
        match.isNegated.toggle()
        return match
    }

    /// All expressions use register 1.
    func encode(into list: inout NetlinkMessage) {
        let length = UInt32(value.count)
        switch field {
        case .linkHeader(let offset): list.expression("payload", [1: 1, 2: 0, 3: offset, 4: length])
        case .networkHeader(let offset): list.expression("payload", [1: 1, 2: 1, 3: offset, 4: length])
        case .mark: list.expression("meta", [1: 1, 2: 3])
        case .inputIndex: list.expression("meta", [1: 1, 2: 4])
        case .inputBridgeName: list.expression("meta", [1: 1, 2: 17])
        case .inputName: list.expression("meta", [1: 1, 2: 6])
        case .outputName: list.expression("meta", [1: 1, 2: 7])
        case .family: list.expression("meta", [1: 1, 2: 15])
        case .connectionDirection: list.expression("ct", [1: 1, 2: 1])
        case .connectionMark: list.expression("ct", [1: 1, 2: 3])
        case .originalZone: list.expression("ct", [1: 1, 2: 17]) { $0.attribute(3, UInt8(0)) }
        }
        if let mask {
            list.expression("bitwise", [1: 1, 2: 1, 3: length]) { operands in
                operands.nest(4) { $0.attribute(1, bytes: mask) }
                operands.nest(5) { $0.attribute(1, bytes: mask.map { _ in 0 }) }
            }
        }
        list.expression("cmp", [1: 1, 2: isNegated ? 1 : 0]) { $0.nest(3) { $0.attribute(1, bytes: value) } }
    }
}

extension NetlinkMessage {
    /// Appends an expression with attributes of 32 bits, and any others.
    mutating func expression(
        _ name: String, _ numbers: KeyValuePairs<UInt16, UInt32>, _ more: (inout NetlinkMessage) -> Void = { _ in }
    ) {
        nest(1) { expression in
            expression.attribute(1, name)
            expression.nest(2) { data in
                for (type, number) in numbers { data.attribute(type, number.bigEndian) }
                more(&data)
            }
        }
    }
}
