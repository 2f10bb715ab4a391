// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Testing

struct NetlinkListTests {
    @Test func `a list that failed is an error, not an empty list`() throws {
        let socket = try NetlinkSocket(protocol: 0)
        // RTM_GETSTATS for no kind of statistics, which the kernel refuses at the end of the list.
        var request = NetlinkMessage(type: 94)
        request.append((UInt32(0), UInt32(0), UInt32(0)))
        let error = #expect(throws: SystemError.self) { try socket.list(request, "read statistics") { _ in true } }
        #expect(error?.code == EINVAL)
        // The socket still serves.
        #expect(try RouteNetlink().links().contains { $0.name == "lo" })
    }

    @Test func `a list that changed while it was sent is requested again`() {
        var answers = [(list: [1], isWhole: false), ([1, 3], false), ([1, 2, 3], true), ([4], true)]
        #expect(NetlinkSocket.untilWhole { answers.removeFirst() } == [1, 2, 3])
        #expect(answers.count == 1)
        // One that never comes to rest is taken as it is.
        var requests = 0
        let last = NetlinkSocket.untilWhole {
            requests += 1
            return ([requests], false)
        }
        #expect(last == [requests])
        #expect((2...100).contains(requests))
    }
}
