// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc

/// The programs that the binary also is: runtimes call it by another name, or from their plugin directories.
package enum Plugins {
    /// Runs the plugin that was called, and returns its exit status; `nil` if the `selvage` command was called.
    package static func run(_ arguments: [String], version: String) async -> Int32? {
        let rest = Array(arguments.dropFirst())
        if arguments.first?.split(separator: "/").last == "mm-ctl" { return await MidoNetControl.run(rest) }
        if arguments.first?.split(separator: "/").last == "loopback", let command = environment("CNI_COMMAND"),
            command != "VERSION"
        {
            return LoopbackPlugin.run(command)
        }
        if rest.isEmpty, let command = environment("CNI_COMMAND") { return await CNIPlugin.run(command) }
        if arguments.first?.contains("netavark") == true, ["info", "create", "setup", "teardown"].contains(rest.first) {
            return await NetavarkPlugin.run(rest, version: version)
        }
        return nil
    }
}

/// `nil` for a variable that is empty.
func environment(_ name: String) -> String? {
    getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
}

func readInput() throws -> Value {
    var bytes: [UInt8] = []
    while let line = readLine(strippingNewline: false) { bytes += line.utf8 }
    return try Value(json: bytes)
}

func printJSON(_ value: Value) { print(String(decoding: value.json, as: UTF8.self)) }

/// An error with its remedy on one line, as runtimes show it.
func message(_ error: any Error) -> String {
    "\(error)".split(separator: "\n").map { $0.drop { $0 == " " } }.joined(separator: "; ")
}

extension Value {
    /// A nested member, or null. Keys are compared as Go does, without regard to case: runtimes differ in it.
    package subscript(at keys: String...) -> Value {
        keys.reduce(self) { value, key in
            value.members.first { $0.key.lowercased() == key.lowercased() }?.value ?? .null
        }
    }

    /// Go writes a missing text as an empty one.
    package var word: String? { text == "" ? nil : text }
}
