// SPDX-License-Identifier: Apache-2.0

/// ArgumentParser takes quadratic time for the number of arguments. So long runs of list items reach it as one argument.
enum PackedArguments {
    /// No argument of a process can contain this.
    private static let separator: Character = "\0"
    /// The first words of a run may be the kind, the name, the list or an option's value.
    private static let keptWords = 8

    static func pack(_ arguments: [String]) -> [String] {
        guard ["add", "remove", "set", "create"].contains(arguments.first) else { return arguments }
        var packed: [String] = []
        var run = 0
        for word in arguments {
            run = word.hasPrefix("-") ? 0 : run + 1
            if run > keptWords + 1 {
                packed[packed.count - 1] += String(separator) + word
            } else {
                packed.append(word)
            }
        }
        return packed
    }

    static func unpack(_ words: [String]) -> [String] {
        words.flatMap { $0.split(separator: separator, omittingEmptySubsequences: false).map(String.init) }
    }
}
