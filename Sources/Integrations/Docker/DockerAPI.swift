// SPDX-License-Identifier: Apache-2.0
import API
import Endpoints
import Fields
import HTTP
import NIOHTTP1

/// The calls of Docker's plugin protocol. They concern this host's interfaces, so only the Unix socket has them.
package struct DockerAPI: ForeignAPI {
    private let node: any NodeInterface

    package init(_ node: any NodeInterface) { self.node = node }

    static func isCall(_ method: HTTPMethod, _ path: String) -> Bool {
        method == .POST && ["/Plugin.", "/NetworkDriver.", "/IpamDriver."].contains(where: path.hasPrefix)
    }

    package func endpoint(for head: HTTPRequestHead, _ target: RequestTarget, isLocal: Bool) -> Endpoint? {
        guard isLocal, Self.isCall(head.method, target.path) else { return nil }
        return Endpoint(.operator, .usual) { [node] call in
            let body = (try? Value(json: call.body.bytes)) ?? .null
            let answer = await DockerDriver(node).answer(String(target.path.dropFirst()), body)
            return .json(answer ?? [:], status: answer == nil ? 404 : 200)
        }
    }
}
