// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Netlink

/// A process that does nothing but hold descriptors, so that the kernel's encrypted tunnels outlive the node: their
/// namespace as its standard input, and the UDP sockets that pass ESP to the kernel as its two outputs.
package struct TunnelKeeper: Sendable {
    private let process: RunningProcess

    package static let subcommand = "keep-tunnels"
    /// Without the program's name, so that `pkill selvage` spares it.
    private static let name = "sel-keeper"
    private static let endMilliseconds: Int32 = 2000

    /// The work of the process.
    package static func run() -> Never {
        let file = open("/proc/self/comm", O_WRONLY)
        write(file, name, name.utf8.count)
        while true { pause() }
    }

    /// The keeper that an earlier run left on this host. It is called `exe` until it has named itself.
    static func find() -> TunnelKeeper? {
        RunningProcess.all.lazy.map(Self.init).first { ["exe", name].contains($0.process.name) && $0.isRunning }
    }

    /// Opens a keeper's sockets, one for each family of the kernel.
    static func sockets(port: UInt16) throws(EncryptionObstacle) -> [Descriptor] {
        var sockets: [Descriptor] = []
        for isIPv6 in [false, true] {
            let result = cl_xfrm_socket(isIPv6, port)
            if result >= 0 {
                sockets.append(Descriptor(result))
            } else if result != -EAFNOSUPPORT {
                let error = SystemError(result, "open UDP port \(port) for ESP")
                throw result == -EADDRINUSE ? .port(port, error) : .kernel(error)
            }
        }
        return sockets
    }

    static func start(_ namespace: NetworkNamespace, _ sockets: [Descriptor], port: UInt16) throws -> TunnelKeeper {
        defer { withExtendedLifetime((namespace, sockets)) {} }
        let spawn = Spawn(
            program: "/proc/self/exe", arguments: [name, subcommand, "\(port)"], input: namespace.descriptor.number,
            output: sockets[0].number, error: sockets[sockets.count - 1].number, ownSession: true)
        let keeper = TunnelKeeper(process: RunningProcess(try spawn.start()))
        // The kernel shows the arguments a moment after it has reported the start.
        for _ in 0..<endMilliseconds {
            if keeper.isRunning { break }
            usleep(1000)
        }
        return keeper
    }

    /// Anybody can name a process so, and a setuid program has root's effective ID. Hence the check of the real user.
    var isRunning: Bool {
        process.realUser == getuid() && process.shares("net")
            && process.command.starts(with: [Self.name, Self.subcommand])
    }

    var port: UInt16? { process.command.last.flatMap { UInt16($0) } }

    func namespace() throws -> NetworkNamespace { try .open("/proc/\(process.pid)/fd/0") }

    /// Returns when its sockets are closed.
    func end() {
        if isRunning {
            let end = Descriptor(cl_process(process.pid))
            kill(process.pid, SIGKILL)
            withExtendedLifetime(end) { _ = waitReadable(end.number, timeoutMilliseconds: Self.endMilliseconds) }
        }
        waitpid(process.pid, nil, WNOHANG)
    }
}
