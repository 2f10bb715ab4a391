// SPDX-License-Identifier: Apache-2.0
import API
import Client
import Foundation
import Glibc
import Testing

struct APIClientTests {
    /// Commands ask the next node after a ``ClientError`` alone.
    @Test func `a node that ends the connection amid its answer is one that can't be asked`() async throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "selvage-\(UUID().uuidString)").path
        defer { unlink(path) }
        let listener = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let bound = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        try #require(bound == 0 && listen(listener, 1) == 0)
        Thread.detachNewThread {
            let connection = accept(listener, nil, nil)
            var question = [UInt8](repeating: 0, count: 4096)
            _ = read(connection, &question, question.count)
            let half = Array("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhalf".utf8)
            _ = write(connection, half, half.count)
            close(connection)
            close(listener)
        }
        await #expect(throws: ClientError.self) { try await APIClient(.socket(path)).send("GET", "/") }
    }
}
