// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Log

/// A process that forwards by the userspace engine's flows while its node restarts, as a kernel datapath does by itself. It is a
/// copy of the stopping node (fork(2)), with nothing but the ports' sockets and the packet threads. Packets without a flow are
/// dropped.
///
/// The next node connects to the stand-in when it starts, and closes the connection when it is ready to forward.
///
/// Keys of tunnels go from node to stand-in to node. Each gets them after the one before has ended its packet threads, so no
/// sequence number is used or accepted twice.
package struct StandIn: Sendable {
    private let socket: String
    private let nodeFile: String

    /// Time for which a stand-in waits for the next node, seconds. Other hosts wait as long before they take a stopped host for dead.
    static let patience: Int32 = 30
    /// Time for which the next node waits for a stand-in's end, milliseconds.
    private static let longestEnd: Int32 = 2000

    /// - Parameters:
    ///   - socket: path where the stand-in listens.
    ///   - nodeFile: a file that every node opens when it starts. Versions that don't know stand-ins don't connect first, so a
    ///     stand-in ends at once when the file is opened, or removed.
    package init(socket: String, nodeFile: String) {
        (self.socket, self.nodeFile) = (socket, nodeFile)
    }

    /// The next node's connection to a stand-in, which forwards for as long as the connection is open.
    package struct Hold: Sendable {
        fileprivate let connection: Descriptor

        /// Ends the stand-in. Returns when its threads have ended and its tunnels' sockets are closed.
        ///
        /// - Returns: its keys.
        @discardableResult
        package func release() -> [UInt8] {
            shutdown(connection.number, Int32(SHUT_WR))
            var legacy: [UInt8] = []
            var buffer = [UInt8](repeating: 0, count: 4096)
            while waitReadable(connection.number, timeoutMilliseconds: StandIn.longestEnd),
                case let count = read(connection.number, &buffer, buffer.count), count > 0
            {
                legacy += buffer[..<count]
            }
            return legacy
        }
    }

    /// Connects to the stand-in of an earlier run; `nil` if there is none. Call this before the node's file is opened.
    package func hold() -> Hold? {
        defer { unlink(socket) }
        return (try? UnixSocket.connect(to: socket)).map(Hold.init)
    }

    /// Starts a stand-in. No other thread may be at work, because the copy has only this one, and locks stay as they are.
    ///
    /// - Parameters:
    ///   - descriptors: those that stay open in the stand-in.
    ///   - forward: starts to forward there.
    ///   - end: ends that, and returns the keys for the next node.
    func start(keeping descriptors: [Int32], forward: () throws -> Void, end: () -> [UInt8]) {
        do {
            let listener = try UnixSocket.listen(at: socket)
            let opened = Descriptor(try SystemError.check(cl_watch_file(nodeFile), "watch \(nodeFile)"))
            let kept = (descriptors + [listener.number, opened.number]).sorted()
            // The kernel ends a stand-in that hangs.
            let process = cl_fork_keeping(kept, kept.count, "selvage-standin", UInt32(3 * Self.patience))
            if try SystemError.check(process, "start a process") == 0 {
                if (try? forward()) != nil {
                    awaitNode(listener, opened)
                    let legacy = end()
                    write(listener.number, legacy, legacy.count)
                }
                // Tell the node now: the exit closes the packet sockets first, and each takes a grace period of RCU.
                close(listener.number)
                _exit(0)
            }
            Log.datapath.info("process \(process) forwards until the node restarts, for up to \(Self.patience) s")
        } catch {
            Log.datapath.warning("forwarding stops until the node restarts: \(error)")
        }
    }

    /// Waits until the next node wants the ports, or until none has started in time.
    private func awaitNode(_ listener: Descriptor, _ opened: Descriptor) {
        let isReady = waitReadable(any: [listener.number, opened.number], timeoutMilliseconds: Self.patience * 1000)
        guard isReady[0] else { return }
        // The connection takes the listener's place, so that it is closed with it.
        let connection = Descriptor(accept(listener.number, nil, nil))
        dup2(connection.number, listener.number)
        waitReadable(listener.number, timeoutMilliseconds: Self.patience * 1000)
    }
}
