// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Synchronization

/// A child process with a second reference to each packet socket.
///
/// Dropping the last reference waits for RCU grace periods, and a dying process drops its references one by one: 47 ms for
/// each port, during which systemd starts no new node. With a holder, the node exits at once, and the holder closes the
/// sockets in parallel while the next node starts.
package final class SocketHolder: Sendable {
    package static let subcommand = "hold-sockets"
    /// Fewer ports aren't worth a process.
    static let minPorts = 8

    private let connection: Descriptor
    private let process: Int32

    init() throws {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw SystemError(errno, "create a socket pair")
        }
        connection = Descriptor(ends[0])
        let far = Descriptor(ends[1])
        let node = Descriptor(try SystemError.check(cl_process(getpid()), "watch this process"))
        defer { withExtendedLifetime((far, node)) {} }
        process = try Spawn(
            program: "/proc/self/exe", arguments: ["sel-sockets", Self.subcommand], input: far.number,
            output: node.number, error: far.number, ownSession: true
        ).start()
    }

    /// Tells the holder to take or to drop a reference. After a failure the holder is gone.
    func update(_ sockets: [Descriptor], isHeld: Bool) throws {
        for socket in sockets {
            let result = cl_send_descriptor(connection.number, socket.number, isHeld ? socket.number : -1)
            if result < 0 {
                kill(process, SIGKILL)
                waitpid(process, nil, 0)
                throw SystemError(-result, "pass a socket to process \(process)")
            }
        }
    }

    /// The holder's main function. Standard input is the connection, and standard output is the node's pidfd.
    package static func run() throws {
        let closing = try SerialThread("sel-close")
        var held: [Int32: Int32] = [:]
        var (key, socket): (Int32, Int32) = (0, 0)
        while cl_receive_descriptor(STDIN_FILENO, &key, &socket) > 0 {
            if let old = exchange(&held[key], with: socket < 0 ? nil : socket) { closing.add { close(old) } }
        }
        // The connection may close before the node's other descriptors do. A node that replaces its program never exits.
        waitReadable(STDOUT_FILENO, timeoutMilliseconds: 5000)
        let sockets = Array(held.values)
        concurrently(sockets.count) { close(sockets[$0]) }
    }
}

extension UserspaceDatapath {
    /// Keeps the holder up to date, and starts one if it is missing.
    func updateHolder(_ port: Port, isHeld: Bool) {
        guard standIn != nil, port.interface != nil else { return }
        holder.withLock { holder in
            let running = holder
            holder =
                DroppedErrors.attempt("a restart after a crash may be slow") { () throws -> SocketHolder? in
                    if let running {
                        try running.update(port.descriptors, isHeld: isHeld)
                        return running
                    }
                    let ports = state.withLock { $0.ports.values.filter { $0.interface != nil } }
                    guard ports.count >= SocketHolder.minPorts else { return nil }
                    let new = try SocketHolder()
                    try new.update(ports.flatMap(\.descriptors), isHeld: true)
                    return new
                } ?? nil
        }
    }
}
