// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc

/// A network namespace, which exists as long as its descriptor or the file that it is mounted on.
package struct NetworkNamespace: Sendable {
    /// The file that it is mounted on, or else a name for messages.
    package let path: String
    package let descriptor: Descriptor

    /// Makes a namespace that ends with its descriptor.
    ///
    /// - Parameter name: for messages.
    package static func make(_ name: String) throws -> NetworkNamespace {
        let number = try onThread { () -> Int32 in
            let result = cl_unshare_network()
            return result < 0 ? result : cl_open_path("/proc/thread-self/ns/net")
        }
        return NetworkNamespace(
            path: name, descriptor: Descriptor(try SystemError.check(number, "create a network namespace")))
    }

    /// Makes a namespace and mounts it on a new file.
    package static func create(at path: String) throws -> NetworkNamespace {
        let file = Glibc.open(path, O_CREAT | O_RDONLY | O_CLOEXEC, 0o600)
        if file < 0 { throw SystemError(errno, "create \(path)") }
        close(file)
        // Use another thread, because a thread stays in the namespace that it enters.
        let code = try onThread { () -> Int32 in
            let result = cl_unshare_network()
            if result < 0 { return result }
            return cl_mount_bind("/proc/thread-self/ns/net", path)
        }
        try SystemError.check(code, "create the network namespace \(path)")
        return try open(path)
    }

    /// Opens a namespace by the file that it is mounted on.
    package static func open(_ path: String) throws -> NetworkNamespace {
        let number = try SystemError.check(cl_open_path(path), "open the network namespace \(path)")
        return NetworkNamespace(path: path, descriptor: Descriptor(number))
    }

    /// Runs `body` on a new thread inside the namespace and waits for it.
    package func inside<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) throws -> Value {
        let number = descriptor.number
        let path = path
        return try NetworkNamespace.onThread { () -> Result<Value, any Error> in
            let result = cl_enter(number)
            if result < 0 { return .failure(SystemError(result, "enter the network namespace \(path)")) }
            return Result { try body() }
        }
        .get()
    }

    private static func onThread<Value: Sendable>(_ body: @escaping @Sendable () -> Value) throws -> Value {
        let reply = BlockingPromise<Value>()
        let thread = try NamedThread("sel-namespace") { reply.put(body()) }
        defer { thread.join() }
        return reply.take()
    }
}
