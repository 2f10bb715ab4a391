// SPDX-License-Identifier: Apache-2.0
import Simulation
import Topology

/// A machine's request for metadata, with the connection that waits for the answer.
package struct PageQuestion: Sendable {
    package let request: MetadataRequest
    package let client: BridgeClient
    /// The server's initial sequence number.
    let connection: UInt32

    /// The longest body of an answer. A connection holds it together with its head.
    package static let longestPage = AgentLimits.nameAnswerBytes - 1024
}

/// A question of a machine that a server outside the agent has to answer.
package enum ForwardedQuestion: Sendable {
    case name(NameQuestion)
    case page(PageQuestion, of: PortPath)
}
