// SPDX-License-Identifier: Apache-2.0
import Wire

/// A node of a path-compressed binary trie. Children are indices; -1: none. A node whose value is -1 is only a fork.
struct TrieNode: BitwiseCopyable {
    var prefix: IPAddress
    var length: Int32
    var child0: Int32 = -1
    var child1: Int32 = -1
    var value: Int32 = -1
    /// Index of its jump in a ``PrefixTrie``; -1: none.
    var jump: Int32 = -1

    var isLeaf: Bool { child0 < 0 && child1 < 0 }

    subscript(_ bit: Int) -> Int32 {
        get { bit == 0 ? child0 : child1 }
        set { if bit == 0 { child0 = newValue } else { child1 = newValue } }
    }
}

/// The result of a walk down a trie, so far.
package struct TrieMatch: Sendable {
    /// The value of the longest prefix that holds the address; -1: none does.
    var value: Int32 = -1
    /// Length of that prefix; -1: none holds the address.
    package var length = -1
    /// Number of leading bits of the address that decided. All addresses with these bits have the same result.
    package var bits = 0

    /// Compares the address with a node. False: they differ, and the walk ends.
    @inline(__always)
    mutating func visit(_ node: TrieNode, _ address: IPAddress) -> Bool {
        let common = address.commonPrefix(node.prefix)
        guard common >= Int(node.length) else {
            bits = common + 1
            return false
        }
        bits = Int(node.length)
        if node.value >= 0 { (value, length) = (node.value, bits) }
        return true
    }

    /// The child of a visited node that leads to the address; -1: none.
    @inline(__always)
    mutating func descend(_ node: TrieNode, _ address: IPAddress) -> Int32 {
        if node.isLeaf { return -1 }
        bits = Int(node.length) + 1
        let word = node.length < 64 ? address.high : address.low
        return (word &<< UInt64(truncatingIfNeeded: node.length)) >> 63 == 0 ? node.child0 : node.child1
    }
}
