// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Glibc
import Linux
import Synchronization
import Wire

/// A request to listen for the probes of a search, and to report those that have arrived.
package struct ProbeWatch: Codable, Sendable {
    var nonce = UInt64.random(in: .min ... .max)
    var carrier: Carrier
    var isIPv6 = false

    /// A request that only shows whether the other host answers, and its clock.
    package static var greeting: ProbeWatch { ProbeWatch(nonce: 0, carrier: .datagram) }
}

/// The answer to a ``ProbeWatch``.
package struct Hearing: Codable, Sendable {
    /// The listener's clock, seconds since the Unix epoch.
    var clockSeconds = wallSeconds()
    /// The largest probe that has arrived, bytes; 0 if none has.
    var largest = 0
    /// Source of the latest probe, for IPv4.
    var source: String?
    /// The reason why the host can't listen.
    var failure: String?
}

/// Notes the probes that arrive at this host. Its sockets get a look at every packet of their protocol, so they are
/// open only while somebody asks.
package final class ProbeListener: Sendable {
    private struct Kind: Hashable {
        var ipProtocol: UInt8
        var family: AddressFamily
    }
    private struct State {
        var sockets: [Kind: Descriptor] = [:]
        /// By nonce. Probes with other nonces are ignored.
        var watches: [UInt64: (largest: Int, source: IPv4Address?, asked: ContinuousClock.Instant)] = [:]
        var isSweeping = false
    }
    private let state = Mutex(State())

    /// Time after its last request for which a watch lasts. It exceeds the time that a request may take.
    private static let life = Duration.seconds(2 * DoctorLimits.answerSeconds + 1)
    /// The most packets that one request reads.
    private static let readLimit = 8192

    package init() {}

    /// Begins or continues a watch. Doesn't block.
    package func hear(_ watch: ProbeWatch) -> Hearing {
        let kind = Kind(ipProtocol: watch.carrier.ipProtocol, family: watch.isIPv6 ? .ipv6 : .ipv4)
        return state.withLock { state in
            guard state.watches[watch.nonce] != nil || state.watches.count < DoctorLimits.watches else {
                return Hearing(failure: "too many concurrent selvage doctor runs")
            }
            let socket: Descriptor
            do { socket = try state.sockets[kind] ?? ProbeSockets.listen(kind.ipProtocol, kind.family) } catch {
                return Hearing(failure: "\(error)")
            }
            state.sockets[kind] = socket
            state.watches[watch.nonce, default: (0, nil, .now)].asked = .now
            Self.read(socket, kind, into: &state)
            if !state.isSweeping { Task { await sweep() } }
            state.isSweeping = true
            let found = state.watches[watch.nonce]
            return Hearing(largest: found?.largest ?? 0, source: found?.source?.description)
        }
    }

    private static func read(_ socket: Descriptor, _ kind: Kind, into state: inout State) {
        var buffer = [UInt8](repeating: 0, count: ProbeSockets.readBytes)
        for _ in 0..<readLimit {
            let count = recv(socket.number, &buffer, buffer.count, 0)
            if count < 0 { return }
            guard let (probe, source) = Probe.read(Array(buffer[..<count]), ipProtocol: kind.ipProtocol, kind.family),
                let known = state.watches[probe.nonce]
            else { continue }
            state.watches[probe.nonce] = (max(known.largest, probe.size), source, known.asked)
        }
    }

    /// Ends watches that nobody asks for, and closes the sockets after the last one.
    private func sweep() async {
        var isSweeping = true
        while isSweeping {
            try? await Task.sleep(for: .seconds(1))
            isSweeping = state.withLock { state in
                state.watches = state.watches.filter { ContinuousClock.now < $0.value.asked + Self.life }
                if state.watches.isEmpty { state = State() }
                return state.isSweeping
            }
        }
    }
}
