// SPDX-License-Identifier: Apache-2.0
import Wire

/// Finds the patterns, such as `/v1/hosts/{name}`, that a path matches.
package final class RouteTree: Sendable {
    /// Positions of the patterns that end here.
    private let ending: [Int]
    private let children: [String: RouteTree]
    /// The branch for a segment such as `{name}`. All patterns call it the same.
    private let parameter: (name: String, tree: RouteTree)?

    package convenience init(_ patterns: [String]) {
        self.init(patterns.map { $0.pieces(between: "/").filter { !$0.isEmpty } }, Array(patterns.indices), depth: 0)
    }

    private init(_ patterns: [[String]], _ own: [Int], depth: Int) {
        var groups = Dictionary(grouping: own) { depth < patterns[$0].count ? patterns[$0][depth] : "" }
        ending = groups.removeValue(forKey: "") ?? []
        let branches = groups.mapValues { RouteTree(patterns, $0, depth: depth + 1) }
        children = branches.filter { !$0.key.hasPrefix("{") }
        precondition(branches.count - children.count <= 1, "two names for one parameter of a path")
        parameter = branches.first { $0.key.hasPrefix("{") }.map { (String($0.key.dropFirst().dropLast()), $0.value) }
    }

    /// The positions of the patterns that a path matches, and the values of their parameters.
    package func find(_ path: String) -> (patterns: [Int], parameters: PathParameters) {
        var (tree, found) = (self, PathParameters())
        for part in path.pieces(between: "/") where !part.isEmpty {
            if let child = tree.children[part] {
                tree = child
            } else if let parameter = tree.parameter {
                found.add(parameter.name, part)
                tree = parameter.tree
            } else {
                return ([], found)
            }
        }
        return (tree.ending, found)
    }
}

/// The variable segments of a path, in order.
package struct PathParameters: Sendable {
    private var all: [(name: String, value: String)] = []

    package var values: [String] { all.map { $0.value } }

    package subscript(_ name: String) -> String? { all.first { $0.name == name }?.value }

    fileprivate mutating func add(_ name: String, _ value: String) {
        all.reserveCapacity(3)
        all.append((name, value))
    }
}
