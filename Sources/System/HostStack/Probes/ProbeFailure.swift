// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

/// Explains why a packet of a ``HostProbe`` didn't pass.
struct ProbeFailure {
    let probe: HostProbe
    let isReply: Bool
    let input: RouteNetlink.Link
    let state: HostState

    /// Whether the packet is for a workload.
    var isInbound: Bool { probe.isEgress == isReply }

    /// The addresses as routing sees them: after DNAT, and before SNAT.
    private var source: IPAddress { isReply ? probe.translated.destination : probe.request.source }
    private var destination: IPAddress { isReply ? probe.request.source : probe.translated.destination }

    /// The links by which the packet may leave.
    func expectedLinks() throws -> [Int32] {
        if isInbound { return state.link(probe.pair).map { [$0.index] } ?? [] }
        // No interface has a VIP's address.
        if probe.isUntranslated { return try RouteNetlink().route(to: destination)?.links ?? [] }
        return try RouteNetlink().route(
            to: destination, from: isReply ? probe.request.destination : probe.translated.source)?.links ?? []
    }

    /// - Parameter rule: `nil` for the chain's policy.
    func dropped(by event: NFTraceEvent, rule: String?, isRouted: Bool) throws -> HostConflict {
        let (table, chain) = (event.table, event.chain)
        let isEgressLink = EgressID(interface: probe.pair) != nil
        let (links, pattern) = isEgressLink ? (EgressID.prefix + "+", EgressID.prefix + "*") : (probe.pair, probe.pair)
        let isIptables =
            [.ip, .ip6].contains(table.family) && ["filter", "mangle", "raw", "security"].contains(table.name)
            && chain.contains(where: \.isUppercase)
        var program = isIptables ? "iptables" : "nftables"
        var commands: [String]
        if table.name == "firewalld" {
            program = "firewalld"
            commands = ["firewall-cmd --permanent --zone=trusted --add-interface=\(links)", "firewall-cmd --reload"]
            if rule?.contains("fib saddr") == true {
                commands[0] = "sed -i 's/^IPv6_rpfilter=.*/IPv6_rpfilter=loose/' /etc/firewalld/firewalld.conf"
            } else if isInbound, probe.isUntranslated {
                let settings = ["--add-ingress-zone=ANY", "--add-egress-zone=selvage", "--set-target=ACCEPT"]
                commands[0] =
                    ([
                        "--new-zone=selvage", "--zone=selvage --set-target=ACCEPT",
                        "--zone=selvage --change-interface=\(links)", "--new-policy=to-selvage",
                    ] + settings.map { "--policy=to-selvage \($0)" })
                    .map { "firewall-cmd --permanent \($0)" }.joined(separator: "; ")
            } else if isInbound, !isReply {
                program = "firewalld with StrictForwardPorts"
                commands[0] = "sed -i 's/^StrictForwardPorts=.*/StrictForwardPorts=no/' /etc/firewalld/firewalld.conf"
                commands[1] += "  # this also opens the ports that Docker and podman publish"
            }
        } else if try NFTables().hasUFW(in: table), rule == nil || chain.hasSuffix("-reject-forward") {
            program = "ufw"
            commands = ["in", "out"].map { "ufw route allow \($0) on \(links)" }
        } else if !isRouted || chain.hasPrefix("ufw") {
            commands = ["make an exception for this traffic there"]
        } else if isIptables {
            let command = "\(table.family)tables\(table.name == "filter" ? "" : " -t \(table.name)") -I \(chain)"
            commands = ["-i", "-o"].map { "\(command) \($0) \(links) -j ACCEPT" }
        } else {
            commands = ["iifname", "oifname"].map { "nft insert rule \(table) \(chain) \($0) '\"\(pattern)\"' accept" }
        }
        if rule != nil, program.hasSuffix("tables") {
            commands[commands.count - 1] +=
                "  # or, if the rule is meant for workloads, give it the comment \(HostVerifier.intendedComment)"
        }
        let place = rule.map { "rule \"\($0.prefix(200))\" in" } ?? "the policy of"
        return HostConflict(
            table: table.description,
            cause:
                """
                \(program) blocks workload traffic, such as \(probe.summary), \
                with \(place) chain \(chain) of table \(table)
                """,
            remedy: commands.joined(separator: "; "))
    }

    /// For a packet that was routed to the wrong link, or nowhere.
    var misrouted: HostConflict {
        let hasMark = isInbound && probe.mark != HostMark.base
        let suspects = state.routingRules.filter { rule in
            guard rule.family == source.family, rule.origin != RoutingRule.kernelOrigin, !hasMark || rule.precedesAll
            else { return false }
            // A rule for `lo` routes the host differently from its workloads.
            return rule.isInverted
                || rule.markMask == 0 && rule.source?.contains(source) != false
                    && rule.destination?.contains(destination) != false
                    && [nil, "lo", input.name].contains(rule.inputInterface)
        }
        if suspects.isEmpty {
            return HostConflict(
                cause:
                    "\(probe.summary) fails, because another program changes the mark, destination or tracking of its packets",
                remedy: "nft monitor trace shows the probes and that rule; exempt the traffic of \(probe.pair) from it")
        }
        return HostConflict(
            cause: "\(probe.summary) fails because of the routing rule "
                + suspects.prefix(3).map { "\"\($0)\"" }.joined(separator: " or "),
            remedy: hasMark
                ? "give that rule a priority above 2"
                : "change that rule, so that it routes packets from \(input.name) like the host's own")
    }

    func lost() throws -> HostConflict {
        let route = try RouteNetlink()
        let mark = isInbound ? probe.mark : 0
        if route.route(to: destination, from: source, input: input.index, mark: mark) != nil {
            return HostConflict(
                table: "legacy",
                cause:
                    "something outside nftables blocks \(probe.summary): iptables-legacy, a tc filter or an IPsec policy",
                remedy: "look at iptables-legacy -S FORWARD, and accept packets from and to \(EgressID.prefix)+ there")
        }
        let filter = ["all", input.name].compactMap { sysctlValue("net/ipv4/conf/\($0)/rp_filter") }.max()
        guard isInbound, source.family == .ipv4, filter == "1" else { return misrouted }
        return HostConflict(
            cause: "strict reverse path filtering (rp_filter) blocks \(probe.summary)",
            remedy: "sysctl -w net/ipv4/conf/\(input.name)/rp_filter=2")
    }
}
