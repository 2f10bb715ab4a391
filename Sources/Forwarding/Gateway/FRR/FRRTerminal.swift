// SPDX-License-Identifier: Apache-2.0

/// Client of the terminal socket of an FRRouting daemon. The protocol is vtysh's: a command ends with a null byte. Its answer ends with
/// three null bytes and a status byte.
struct FRRTerminal {
    /// Path of the socket.
    let path: String
    /// Timeout of each read and write, seconds.
    var patienceSeconds = 15

    /// Runs a command and returns its output.
    func say(_ command: String) throws -> [UInt8] {
        // Some `show` commands need the enabled mode.
        try say(["enable", command])
    }

    /// Ends all BGP sessions and notifies the peers.
    ///
    /// FRRouting that is ended by a signal sends no notification to peers with graceful restart. They would keep its routes for the restart
    /// time, and their packets would be lost.
    func endSessions() throws { try configureBGP("bgp shutdown") }

    func configureBGP(_ line: String) throws { _ = try say(["enable", "configure terminal", "router bgp", line]) }

    /// Runs commands in order. Returns the output of the last one.
    private func say(_ commands: [String]) throws -> [UInt8] {
        let socket = try DaemonSocket(path, patienceSeconds: patienceSeconds)
        var answer: [UInt8] = []
        for command in commands { answer = try ask(command, socket) }
        return answer
    }

    private func ask(_ command: String, _ socket: DaemonSocket) throws -> [UInt8] {
        try socket.send("\(command)\0")
        var answer: [UInt8] = []
        while true {
            answer += try socket.receive()
            guard answer.count >= 4, answer.suffix(4).prefix(3).allSatisfy({ $0 == 0 }) else { continue }
            let status = answer[answer.count - 1]
            answer.removeLast(4)
            guard status == 0 else {
                throw GatewayError(
                    "the daemon failed to run \"\(command)\": \(String(decoding: answer, as: UTF8.self))")
            }
            return answer
        }
    }
}
