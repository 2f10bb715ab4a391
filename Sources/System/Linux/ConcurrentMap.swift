// SPDX-License-Identifier: Apache-2.0

extension Array where Element: Sendable {
    /// Transforms all elements at the same time, and keeps their order.
    package func concurrentMap<Value: Sendable>(_ body: @escaping @Sendable (Element) async -> Value) async -> [Value] {
        var values: [Value] = []
        for task in map({ element in Task { await body(element) } }) { values.append(await task.value) }
        return values
    }
}
