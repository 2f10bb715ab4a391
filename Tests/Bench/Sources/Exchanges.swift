// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Glibc
import Linux

/// Whole connections, one at a time: connect, a byte each way, close. Prints their number.
struct ExchangesCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "exchanges")
    @Option(help: "The namespace of a client. Several take turns.") var from: [String]
    @Option(help: "Gives each connection a new source address in this /16 network.") var sources: String?
    @Option(help: "The namespace of a server. May be repeated.") var to: [String]
    @Flag(help: "One request and one reply from each new socket.") var udp = false
    @Option var destination: String
    @Option var port: UInt16 = 8080
    @Option var seconds = 2.0

    func run() throws {
        try to.forEach(serve)
        let end = monotonicNanoseconds() + UInt64(seconds * 1e9)
        var (count, byte) = (0, UInt8(0))
        while monotonicNanoseconds() < end {
            if count == 0 || from.count > 1, !ConnectionsCommand.enter(from[count % from.count]) {
                throw ValidationError("can't connect from \(from[count % from.count])")
            }
            // The server closes first, so that the client's ports are free at once.
            guard let server = open(destination, by: { bindSource($0, number: count) ? connect($0, $1, $2) : -1 }),
                write(server, &byte, 1) == 1,
                read(server, &byte, 1) == 1,
                udp || read(server, &byte, 1) == 0
            else { throw SystemError(errno, "talk to \(destination) after \(count) connections") }
            close(server)
            count += 1
        }
        print(count)
    }

    func validate() throws {
        if from.isEmpty { throw ValidationError("--from is missing") }
    }

    private func bindSource(_ socket: Int32, number: Int) -> Bool {
        guard let sources else { return true }
        var address = ConnectionsCommand.address(sources, 0)
        address.sin_addr.s_addr |= (UInt32(truncatingIfNeeded: number) % 0xfffe + 1).bigEndian
        return withUnsafeBytes(of: address) { bytes in
            bind(socket, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t(bytes.count)) == 0
        }
    }

    private func serve(in namespace: String) throws {
        guard ConnectionsCommand.enter(namespace), let listener = open("0.0.0.0", by: bind),
            udp || listen(listener, 128) == 0
        else { throw ValidationError("can't listen in \(namespace)") }
        _ = try NamedThread("server") { [udp] in
            var (byte, client, length) = (UInt8(0), sockaddr(), socklen_t(MemoryLayout<sockaddr>.size))
            while udp {
                if recvfrom(listener, &byte, 1, 0, &client, &length) == 1 {
                    sendto(listener, &byte, 1, 0, &client, length)
                }
            }
            while true {
                let connection = accept(listener, nil, nil)
                if read(connection, &byte, 1) == 1 { write(connection, &byte, 1) }
                close(connection)
            }
        }
    }

    private func open(_ address: String, by call: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32) -> Int32? {
        let socket = Glibc.socket(AF_INET, Int32((udp ? SOCK_DGRAM : SOCK_STREAM).rawValue), 0)
        var timeout = timeval(tv_sec: 5, tv_usec: 0)
        if udp { setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size)) }
        var one: Int32 = 1
        setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &one, 4)
        return withUnsafeBytes(of: ConnectionsCommand.address(address, port)) { bytes in
            call(socket, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t(bytes.count)) == 0
                ? socket : nil
        }
    }
}
