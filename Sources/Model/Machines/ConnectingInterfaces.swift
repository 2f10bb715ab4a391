// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// The interfaces that this process is connecting. They may have their port, but not yet ``PortCollector/alias``.
package enum ConnectingInterfaces {
    private static let requests = Mutex<[String: Int]>([:])

    package static func begin(_ interface: String) { requests.withLock { $0[interface, default: 0] += 1 } }

    package static func end(_ interface: String) {
        requests.withLock { $0[interface] = $0[interface].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    package static var all: Set<String> { requests.withLock { Set($0.keys) } }
}
