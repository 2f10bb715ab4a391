// SPDX-License-Identifier: Apache-2.0
import Topology

/// Client of a running BIRD's control socket.
struct BirdControl {
    /// Path of the socket.
    let path: String
    private static let patienceSeconds = 2

    /// Sends a command. Returns the lines of the answer without their codes, and the last code.
    func say(_ command: String) throws -> (code: Int, lines: [String]) {
        let socket = try DaemonSocket(path, patienceSeconds: Self.patienceSeconds)
        var reader = BirdReplyReader()
        func receive() throws -> (code: Int, lines: [String]) {
            while true {
                if let reply = reader.next() { return reply }
                reader.append(try socket.receive())
            }
        }
        // BIRD greets first.
        _ = try receive()
        try socket.send("\(command)\n")
        return try receive()
    }

    /// Makes BIRD read its configuration. Returns the reason if BIRD keeps the old one.
    ///
    /// - Throws: ``DaemonBusy`` when BIRD is just starting or ending.
    func configure() throws -> String? {
        guard let answer = try? say("configure") else { throw DaemonBusy() }
        return answer.code >= 8000 ? "the daemon keeps its old configuration: \(answer.lines.last ?? "")" : nil
    }

    /// Queries the state of BGP and BFD sessions.
    func peers(_ peers: [BGPPeer]) throws -> [PeerStatus] {
        var list = PeerStatus.read(try say("show protocols all").lines, peers)
        PeerStatus.read(liveness: (try? say("show bfd sessions").lines) ?? [], into: &list)
        return list
    }
}

/// Splits BIRD's output into answers. A line begins with a code of four digits, then `-` if more lines follow, or a space in the last line.
/// A line that begins with a space has the code of the line before.
struct BirdReplyReader {
    private var bytes: [UInt8] = []
    private var lines: [String] = []

    mutating func append(_ more: some Sequence<UInt8>) { bytes += more }

    /// Next complete answer, if it has arrived.
    mutating func next() -> (code: Int, lines: [String])? {
        var at = 0
        defer { bytes.removeFirst(at) }
        while let end = bytes[at...].firstIndex(of: 10) {
            let line = String(decoding: bytes[at..<end], as: UTF8.self)
            at = end + 1
            if line.hasPrefix(" ") || line.hasPrefix("+") {
                lines.append(String(line.dropFirst()))
                continue
            }
            lines.append(String(line.dropFirst(5)))
            guard let code = Int(line.prefix(4)), line.dropFirst(4).first != "-" else { continue }
            defer { lines = [] }
            return (code, lines)
        }
        return nil
    }
}
