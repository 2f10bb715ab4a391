// SPDX-License-Identifier: Apache-2.0
import Wire

/// Finds the patterns, such as `/v1/hosts/{name}`, that a path matches.
package final class RouteTree: Sendable {
    /// Positions of the patterns that end here.
    private let ending: [Int]
    /// The names of the parameters on the way here.
    private let names: [String]
    /// Few, so a search is quicker than hashing.
    private let children: [(segment: String, tree: RouteTree)]
    /// The branch for a segment such as `{name}`. All patterns call it the same.
    private let parameter: RouteTree?

    package convenience init(_ patterns: [String]) {
        self.init(patterns.map { $0.pieces(between: "/").filter { !$0.isEmpty } }, Array(patterns.indices), depth: 0)
    }

    private init(_ patterns: [[String]], _ own: [Int], depth: Int) {
        var groups = Dictionary(grouping: own) { depth < patterns[$0].count ? patterns[$0][depth] : "" }
        ending = groups.removeValue(forKey: "") ?? []
        let way = own.first.map { patterns[$0][..<depth] } ?? []
        names = way.filter { $0.hasPrefix("{") }.map { String($0.dropFirst().dropLast()) }
        let branches = groups.map { ($0.key, RouteTree(patterns, $0.value, depth: depth + 1)) }
        children = branches.filter { !$0.0.hasPrefix("{") }
        precondition(branches.count - children.count <= 1, "two names for one parameter of a path")
        parameter = branches.first { $0.0.hasPrefix("{") }?.1
    }

    /// The positions of the patterns that a path matches, and the values of their parameters.
    package func find(_ path: String) -> (patterns: [Int], parameters: PathParameters) {
        var (tree, values) = (self, [String]())
        for part in path.pieces(between: "/") where !part.isEmpty {
            if let child = tree.children.first(where: { $0.segment == part }) {
                tree = child.tree
            } else if let parameter = tree.parameter {
                values.reserveCapacity(3)
                values.append(part)
                tree = parameter
            } else {
                return ([], PathParameters(names: [], values: []))
            }
        }
        return (tree.ending, PathParameters(names: tree.names, values: values))
    }
}

/// The variable segments of a path, in order.
package struct PathParameters: Sendable {
    fileprivate let names: [String]
    package let values: [String]

    package static let none = PathParameters(names: [], values: [])

    package subscript(_ name: String) -> String? { names.firstIndex(of: name).map { values[$0] } }
}
