// SPDX-License-Identifier: Apache-2.0
import Gossip
import Node
import Store
import Testing
import Wire

@testable import Agent
@testable import FlowState

@Suite struct PathAlarmsTests {
    private func tunnel(
        _ state: PathState, for seconds: Double = 9, by encapsulation: String = "vxlan", silence: Double = 9,
        fullSizeSilence: Double? = nil
    ) -> TunnelReport {
        TunnelReport(
            host: "h2", encapsulation: encapsulation, local: IPAddress(IPv4Address(bits: 0xc000_0201)),
            remote: IPAddress(IPv4Address(bits: 0xc000_0202)), state: state, seconds: seconds, failures: 0,
            detectionSeconds: 0, sent: 0, received: 0, underlayMTU: 1500, silenceSeconds: silence,
            fullSizeSilenceSeconds: fullSizeSilence, outageSeconds: state == .up ? 0 : seconds)
    }

    private func text(_ tunnels: TunnelReport..., isAnswering: Bool = false, isRaised: Bool = false) -> String {
        let stream = StateStream.Status(fault: nil, isAnswering: isAnswering, outcome: nil)
        return PathAlarms(host: "h2", tunnels: tunnels, stream: stream).tunnelAlarm(isRaised: isRaised)?.text ?? ""
    }

    @Test func `short failures and restarts raise no alarm, and don't end one`() {
        for brief in [tunnel(.down, for: 4), tunnel(.unknown, for: 4)] {
            #expect(text(brief).isEmpty && !text(brief, isRaised: true).isEmpty)
        }
        #expect(text(tunnel(.up, fullSizeSilence: 3), isRaised: true).isEmpty)
    }

    @Test func `a tunnel's alarm names the likeliest cause`() {
        #expect(text(tunnel(.down)).contains("its node doesn't respond"))
        #expect(text(tunnel(.down), isAnswering: true).contains("open UDP 4789 between"))
        #expect(text(tunnel(.down, by: "gre"), isAnswering: true).contains("IP protocol 47"))
        #expect(text(tunnel(.down, silence: 1), isAnswering: true).contains("from 192.0.2.1 on h2"))
        #expect(text(tunnel(.unknown)).contains("start the node of h2"))
        #expect(text(tunnel(.up), tunnel(.down)).contains("all traffic uses another tunnel"))
        #expect(text(tunnel(.up, fullSizeSilence: 6)).contains("1500 bytes"))
    }

    @Test func `an alarm about datagrams names port or secret`() {
        func text(
            _ fault: DatagramWatch.Fault?, _ outcome: StateStream.Outcome = .taken(hasSecret: true),
            state: PathState = .up, hasSecret: Bool = true
        ) -> String {
            let stream = StateStream.Status(fault: fault, isAnswering: true, outcome: outcome)
            return PathAlarms(host: "h2", tunnels: [tunnel(state)], stream: stream)
                .datagramAlarm(ports: (7420, 7520), hasSecret: hasSecret)?.text ?? ""
        }
        #expect(text(nil).isEmpty && text(.silent, state: .down).isEmpty)
        #expect(text(.inbound).contains("over TLS: open UDP 7420 on this host"))
        #expect(text(.outbound).contains("open UDP 7520 on h2"))
        #expect(text(.inbound, hasSecret: false).contains("this node lacks the secret"))
        #expect(text(.inbound, .taken(hasSecret: false)).contains("h2 lacks the secret"))
        #expect(text(.silent).contains("open UDP and TCP 7420"))
    }
}
