// SPDX-License-Identifier: Apache-2.0
import Fields
import Foundation
import Topology

extension Objects {
    /// Prints objects by the columns that their kind declares.
    static func table(_ kind: ObjectKind, _ objects: [[String: Any]]) {
        let values = objects.map { Value(json: $0) }
        let details = values.count == 1 ? kind.type.details(of: values[0]) : nil
        let (columns, rows) = details ?? ([Column("name")] + kind.type.columns + [Column("revision")], values)
        LabPrinter.table(columns.map(\.title), rows.map { row in columns.map { $0.cell(row) } })
    }
}

extension Value {
    /// Converts a result of `JSONSerialization` for display.
    fileprivate init(json: Any) {
        switch json {
        case let text as String: self = .string(text)
        case let members as [String: Any]: self = .object(members.mapValues(Value.init(json:)))
        case let items as [Any]: self = .array(items.map(Value.init(json:)))
        case let number as NSNumber where CFBooleanLike.isBoolean(number): self = .boolean(number.boolValue)
        default: self = .string("\(json)")
        }
    }
}

extension OutputOptions {
    /// Shows JSON that came from a node.
    func showJSON(_ value: Any, _ table: () -> Void) throws {
        switch output {
        case .table: table()
        case .yaml: print(YAMLText.write(value), terminator: "")
        case .json:
            let data = try JSONSerialization.data(
                withJSONObject: value, options: [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes])
            print(String(decoding: data, as: UTF8.self))
        }
    }
}
