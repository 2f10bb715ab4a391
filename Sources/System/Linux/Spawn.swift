// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Glibc

/// A process to start, in other namespaces if wanted.
package struct Spawn {
    /// Path of the program.
    package var program: String
    /// Arguments, beginning with the program's name.
    package var arguments: [String]
    /// Descriptors of namespaces to enter first, in order.
    package var namespaces: [Int32] = []
    /// Descriptors for standard input, output and error; -1 keeps those of this process.
    package var input: Int32 = -1
    /// See ``input``.
    package var output: Int32 = -1
    /// See ``input``.
    package var error: Int32 = -1
    /// Whether a process namespace is among ``namespaces``. It takes effect for children only, so one more process is needed. That
    /// one waits and passes the exit status on.
    package var entersProcessNamespace = false
    /// Whether it leads a session of its own, so that a terminal's signals don't reach it.
    package var ownSession = false
    /// Another descriptor that it inherits, under the same number; -1: none.
    package var kept: Int32 = -1
    /// Whether it is killed when the thread that started it ends.
    package var diesWithParent = false
    /// Added to its nice value. Less than 0 lets it run before others, but has no effect without `CAP_SYS_NICE`.
    package var niceness: Int32 = 0
    /// Variables that are added to the environment of this process.
    package var variables: [String: String] = [:]
    /// Its working directory, if that exists behind the namespaces. Entering a mount namespace leads to `/` otherwise.
    package var directory: String?

    package init(
        program: String, arguments: [String], namespaces: [Int32] = [], input: Int32 = -1, output: Int32 = -1,
        error: Int32 = -1, entersProcessNamespace: Bool = false, ownSession: Bool = false, diesWithParent: Bool = false,
        kept: Int32 = -1, niceness: Int32 = 0
    ) {
        self.program = program
        self.arguments = arguments
        self.namespaces = namespaces
        self.input = input
        self.output = output
        self.error = error
        self.entersProcessNamespace = entersProcessNamespace
        self.ownSession = ownSession
        self.diesWithParent = diesWithParent
        self.kept = kept
        self.niceness = niceness
    }

    /// Starts the process and returns its ID.
    package func start() throws -> Int32 {
        try withSpawn { spawn in
            try SystemError.check(cl_spawn_process(&spawn), "start \(arguments.first ?? program)")
        }
    }

    /// Starts the process and waits for its end. Returns its exit status, or 128 plus the signal that killed it.
    package func run() throws -> Int32 {
        var status: Int32 = 0
        try SystemError.check(cl_wait(try start(), 0, &status), "wait for \(arguments.first ?? program)")
        return status
    }

    /// Starts the program as process 1 of new namespaces. Returns its process ID in this namespace, or a negative `errno`.
    ///
    /// - Parameters:
    ///   - mapUser: whether to make a user namespace too.
    ///   - stage: receives what failed: 1 user namespace, 2 id maps, 3 other namespaces, 4 the program.
    package func startInNewNamespaces(mapUser: Bool, stage: inout Int32) -> Int32 {
        (try? withSpawn { spawn in cl_spawn_world(&spawn, mapUser ? 1 : 0, &stage) }) ?? -5
    }

    private func withSpawn<Value>(_ body: (inout cl_spawn) throws -> Value) throws -> Value {
        let environment = ProcessInfo.processInfo.environment.merging(variables) { $1 }.map { "\($0.key)=\($0.value)" }
        let directory = directory.flatMap { strdup($0) }
        defer { free(directory) }
        return try withStrings(arguments) { arguments in
            try withStrings(environment) { environment in
                try program.withCString { program in
                    try namespaces.withUnsafeBufferPointer { namespaces in
                        var spawn = cl_spawn()
                        spawn.path = program
                        spawn.arguments = UnsafePointer(arguments)
                        spawn.environment = UnsafePointer(environment)
                        spawn.namespaces = namespaces.baseAddress
                        spawn.namespace_count = namespaces.count
                        spawn.stdio = (input, output, error)
                        spawn.enters_process_namespace = entersProcessNamespace ? 1 : 0
                        spawn.own_session = ownSession ? 1 : 0
                        spawn.dies_with_parent = diesWithParent ? 1 : 0
                        spawn.kept = kept
                        spawn.niceness = niceness
                        spawn.directory = UnsafePointer(directory)
                        return try body(&spawn)
                    }
                }
            }
        }
    }

    /// Calls `body` with a null-terminated array of C strings, which is valid only during the call.
    private func withStrings<Value>(
        _ strings: [String], _ body: (UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>) throws -> Value
    ) rethrows -> Value {
        let list = UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>.allocate(capacity: strings.count + 1)
        for (index, string) in strings.enumerated() { list[index] = strdup(string) }
        list[strings.count] = nil
        defer {
            for index in strings.indices { free(list[index]) }
            list.deallocate()
        }
        return try body(list)
    }
}
