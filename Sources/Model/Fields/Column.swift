// SPDX-License-Identifier: Apache-2.0

/// A column of a table that `selvage get` prints. It reads JSON, so it also shows the answers of other versions.
package struct Column: Sendable {
    package let title: String
    package let cell: @Sendable (Value) -> String

    package init(title: String, cell: @escaping @Sendable (Value) -> String) { (self.title, self.cell) = (title, cell) }

    /// The value of a key. A list is cut off after `most` items.
    package init(_ key: String, title: String? = nil, most: Int = .max, empty: String = "") {
        self.init(title: title ?? key.uppercased()) { object in
            guard let value = object[key] else { return empty }
            if case .boolean(let flag) = value.content { return flag ? "yes" : "no" }
            if value.isObject { return value.words(items: " ", members: ", ") }
            return Value.array(Array(value.items.prefix(most))).words() + (value.items.count > most ? ", ..." : "")
        }
    }

    /// The number of items of a list.
    package init(counting key: String, title: String? = nil, empty: String = "0") {
        self.init(title: title ?? key.uppercased()) { $0[key].map { String($0.items.count) } ?? empty }
    }
}
