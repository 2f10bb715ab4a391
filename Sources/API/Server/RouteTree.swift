// SPDX-License-Identifier: Apache-2.0
import Wire

/// Endpoints by the segments of their paths.
final class RouteTree: Sendable {
    /// The endpoints whose path ends here.
    let endpoints: [Endpoint]
    private let children: [String: RouteTree]
    /// The branch for a segment such as `{name}`. All paths call it the same.
    private let parameter: (name: String, tree: RouteTree)?

    init(_ all: [Endpoint], depth: Int = 0) {
        var groups = Dictionary(grouping: all) { String($0.path.split(separator: "/").dropFirst(depth).first ?? "") }
        endpoints = groups.removeValue(forKey: "") ?? []
        let branches = groups.mapValues { RouteTree($0, depth: depth + 1) }
        children = branches.filter { !$0.key.hasPrefix("{") }
        precondition(branches.count - children.count <= 1, "two names for one parameter of a path")
        parameter = branches.first { $0.key.hasPrefix("{") }.map { (String($0.key.dropFirst().dropLast()), $0.value) }
    }

    /// The endpoints of a path, and the values of its parameters.
    func find(_ path: String) -> (endpoints: [Endpoint], parameters: [String: String]) {
        var (tree, values) = (self, [String: String]())
        for part in path.pieces(between: "/") where !part.isEmpty {
            if let child = tree.children[part] {
                tree = child
            } else if let parameter = tree.parameter {
                (tree, values[parameter.name]) = (parameter.tree, part)
            } else {
                return ([], [:])
            }
        }
        return (tree.endpoints, values)
    }
}
