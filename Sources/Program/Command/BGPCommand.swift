// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import FoundationEssentials
import Glibc
import Lab

/// `selvage bgp`.
struct BGPCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bgp", abstract: "Show the BGP sessions of uplinks, with received and advertised routes.",
        discussion: """
                selvage bgp status
            """,
        subcommands: [Status.self], defaultSubcommand: Status.self)

    /// `selvage bgp status`.
    struct Status: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Show the state and last error of each uplink's BGP sessions.",
            discussion: """
                RECEIVED is the number of routes received from a peer, ACCEPTED the number that passed the import \
                filters, and ADVERTISED the number sent to the peer.

                    selvage bgp status --host h1 -o wide
                """)

        @OptionGroup var output: OutputOptions
        @OptionGroup var node: NodeOptions

        func perform() async throws { try await node.report(Reports.uplinks, output: output, show: show) }

        private func show(_ answers: [(host: String, answer: [UplinkAnswer])]) {
            let uplinks = answers.flatMap { host, list in list.map { (host, $0) } }
            if uplinks.isEmpty { return print("there are no uplinks") }
            for (host, uplink) in uplinks {
                let daemon =
                    uplink.isRunning
                    ? "\(uplink.routes) routes" + (uplink.failures > 0 ? ", daemon exits: \(uplink.failures)" : "")
                    : "the daemon is not running"
                print("\(uplink.port) on \(host): \(daemon)")
                if uplink.port != UplinkAnswer.evpn {
                    print(
                        "  announces "
                            + (uplink.announced.isEmpty ? "nothing" : uplink.announced.joined(separator: ", ")))
                }
                if let withheld = uplink.withheld { print("  why: \(withheld)") }
                if let reason = missingFamily(uplink) { print("  why: \(reason)") }
                if let problem = uplink.problem { print("  problem: \(problem)") }
                if uplink.peers.isEmpty { continue }
                output.table(
                    ["PEER", "AS", "STATE", "SINCE", "RECEIVED", "ACCEPTED", "ADVERTISED", "BFD", "LAST ERROR"],
                    uplink.peers.map { peer in
                        [
                            peer.address, "\(peer.system)", peer.state, age(peer.sinceMilliseconds), "\(peer.received)",
                            "\(peer.accepted)", "\(peer.announced)", peer.liveness ?? "-", peer.problem ?? "-",
                        ]
                    })
            }
        }

        /// Without `bothFamilies`, a session carries only the address family of its peer's address.
        private func missingFamily(_ uplink: UplinkAnswer) -> String? {
            let carried = Set(uplink.peers.map { $0.address.contains(":") })
            guard !carried.isEmpty, !uplink.peers.contains(where: { $0.bothFamilies == true }),
                let stranded = uplink.announced.first(where: { !carried.contains($0.contains(":")) })
            else { return nil }
            let family = stranded.contains(":") ? "IPv6" : "IPv4"
            return "no peer gets the \(family) prefixes: add an \(family) peer, or set bothFamilies on a peer"
        }

        private func age(_ since: UInt64?) -> String {
            guard let since else { return "-" }
            let seconds = Int(Date().timeIntervalSince1970) - Int(since / 1000)
            return seconds < 0 ? "0 s" : "\(seconds) s"
        }
    }
}
