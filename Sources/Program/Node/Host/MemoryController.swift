// SPDX-License-Identifier: Apache-2.0
import Controllers
import Linux

/// Returns the memory of past bursts to the system.
struct MemoryController: NodeService {
    let hostThread: SerialThread

    var controllers: [Controller] {
        [Controller("memory", every: .seconds(10), thread: hostThread) { _ in trimHeaps() }]
    }
}
