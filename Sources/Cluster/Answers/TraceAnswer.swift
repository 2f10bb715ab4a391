// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Result of a simulated packet.
package struct TraceAnswer: Codable, Sendable {
    /// The host that ran the simulation.
    package var host: String
    package var revision: UInt64
    package var steps: [TraceStep]
    /// `forward`, `drop: reason`, `answered`, `wait: ...`.
    package var verdict: String
    package var match: [[String]]
    /// The flow that would be installed for such packets, in words.
    package var flow: String
    /// Hosts that the packet is sent to.
    package var egress: [String]
    /// Packets that services send back, if the services forward them unchanged.
    package var detours: [TraceDetour]
    /// Traces of the packets in `detours`, in order.
    package var next: [TraceAnswer] = []
    package var denial: TraceDenial?
    /// The origin of each step's object, or an empty text. `nil` if none has one.
    package var origins: [String]?
    /// Topic and text of what Services and policies decided.
    package var summary: [[String]]?
    /// Between nodes only: the packet that the host sends on, which may reach a published port.
    package var onward: String?
    /// Between nodes only: set if the packet leaves through another host's network.
    package var exit: Exit?

    /// A question for the node that knows what happens to the packet there.
    package struct Exit: Codable, Sendable {
        package var host: String
        package var packet: String

        package init(host: String, packet: String) { (self.host, self.packet) = (host, packet) }
    }

    package init(
        host: String, revision: UInt64, steps: [TraceStep], verdict: String, match: [[String]], flow: String,
        egress: [String], detours: [TraceDetour], denial: TraceDenial? = nil
    ) {
        self.host = host
        self.revision = revision
        self.steps = steps
        self.verdict = verdict
        self.match = match
        self.flow = flow
        self.egress = egress
        self.detours = detours
        self.denial = denial
    }
}

/// A packet that returns from a service to the virtual network.
package struct TraceDetour: Codable, Sendable {
    /// The service's port by which the packet returns.
    package var port: String
    /// The packet's bytes in hexadecimal.
    package var frame: String

    package init(port: String, frame: String) {
        self.port = port
        self.frame = frame
    }
}

/// One decision about a traced packet. In JSON it is an array of its three texts.
package struct TraceStep: Codable, Sendable, Equatable {
    /// The kind of decision, such as `route` or `rule`.
    package var stage: String
    /// The port, device, rule list or host that made it.
    package var object: String
    package var text: String
    // Only the node that ran the simulation has these: they aren't encoded.
    package var rule: String?
    package var server: IPAddress?
    package var serverPort: UInt16?

    package init(_ stage: String, _ object: String, _ text: String) {
        self.stage = stage
        self.object = object
        self.text = text
    }

    package init(from decoder: any Decoder) throws {
        var texts = try decoder.unkeyedContainer()
        self.init(try texts.decode(String.self), try texts.decode(String.self), try texts.decode(String.self))
    }

    package func encode(to encoder: any Encoder) throws { try [stage, object, text].encode(to: encoder) }

    /// `nil` if the object is no port.
    package var port: PortPath? { PortPath(object) }
    /// The device, chain or VIP; `nil` for other objects.
    package var path: DevicePath? { DevicePath(object) }
}
