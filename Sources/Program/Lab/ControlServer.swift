// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Linux
import Synchronization

/// Answers requests on a Unix socket: one line of JSON in, one line out, then the connection ends.
package final class ControlServer<Request: Decodable & Sendable, Response: Encodable & Sendable>: Sendable {
    private let descriptor: Descriptor
    private let path: String

    /// Listens at a path. A thread answers requests, one at a time.
    ///
    /// - Parameter answer: may block.
    package init(path: String, _ answer: @escaping @Sendable (Request) -> Response) throws {
        let descriptor = try UnixSocket.listen(at: path)
        self.descriptor = descriptor
        self.path = path
        _ = try NamedThread("sel-control") { [descriptor] in
            ControlServer.serve(descriptor, answer)
        }
    }

    package func stop() {
        shutdown(descriptor.number, Int32(SHUT_RDWR))
        unlink(path)
    }

    private static func serve(_ descriptor: Descriptor, _ answer: @Sendable (Request) -> Response) {
        while true {
            let number = accept(descriptor.number, nil, nil)
            if number < 0 {
                if errno == EINTR || errno == ECONNABORTED { continue }
                return
            }
            let connection = Descriptor(number)
            // A client that sends nothing must not block the next one.
            var patience = timeval(tv_sec: 5, tv_usec: 0)
            setsockopt(number, SOL_SOCKET, SO_RCVTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
            setsockopt(number, SOL_SOCKET, SO_SNDTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
            guard let line = ControlWire.readLine(connection),
                let request = try? JSONDecoder().decode(Request.self, from: line)
            else { continue }
            if let data = try? JSONEncoder().encode(answer(request)) { ControlWire.write(data, connection) }
        }
    }
}

/// Client of a ``ControlServer``.
package enum ControlClient {
    /// Sends a request and waits for the answer.
    ///
    /// - Parameter timeoutSeconds: longest pause while the answer arrives.
    package static func ask<Request: Encodable, Response: Decodable>(
        _ request: Request, at path: String, timeoutSeconds: Int = 10, as type: Response.Type = Response.self
    ) throws -> Response {
        let connection = try UnixSocket.connect(to: path)
        var patience = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
        setsockopt(connection.number, SOL_SOCKET, SO_RCVTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
        ControlWire.write(try JSONEncoder().encode(request), connection)
        guard let line = ControlWire.readLine(connection) else {
            throw SystemError(ETIMEDOUT, "get a response from \(path)")
        }
        return try JSONDecoder().decode(Response.self, from: line)
    }
}

enum ControlWire {
    /// Longest line, bytes.
    static let limit = 64 << 20

    static func readLine(_ connection: Descriptor) -> Data? {
        var data = Data()
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while data.count < limit {
            let count = recv(connection.number, &buffer, buffer.count, 0)
            if count < 0, errno == EINTR { continue }
            if count <= 0 { return nil }
            data.append(contentsOf: buffer[..<count])
            if buffer[count - 1] == 10 { return data }
        }
        return nil
    }

    static func write(_ data: Data, _ connection: Descriptor) {
        let bytes = Array(data) + [10]
        var at = 0
        while at < bytes.count {
            let count = bytes.withUnsafeBytes {
                send(
                    connection.number, $0.baseAddress?.advanced(by: at), bytes.count - at, Int32(MSG_NOSIGNAL))
            }
            if count < 0, errno == EINTR { continue }
            if count <= 0 { return }
            at += count
        }
    }
}
