// SPDX-License-Identifier: Apache-2.0
import Wire

/// Validation of a router's translations.
extension Topology {
    func checkTranslation(of router: Router, _ found: inout [Problem]) {
        let translation = router.translation
        if translation.rules.count > Translation.rulesPerRouter {
            found.add(
                router.path, "has \(translation.rules.count) nat rules, but the limit is \(Translation.rulesPerRouter)",
                remedy: "use ranges and address groups")
        }
        var ids: Set<String> = []
        for rule in translation.rules {
            let name = "\(router.path) nat rule \(rule.id)"
            if !ids.insert(rule.id).inserted {
                found.add(name, "appears twice", remedy: "give each NAT rule of the router a unique id")
            }
            check(rule, name, router.path.tenant, &found)
        }
        checkFloating(of: router, &found)
        if !translation.virtual.isEmpty { checkVirtualAddresses(of: router, &found) }
    }

    private func check(_ rule: TranslationRule, _ name: String, _ tenant: String, _ found: inout [Problem]) {
        let condition = rule.condition
        check(condition, name, tenant, &found)
        func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
        let unstable: [(String, Bool)] = [
            ("state", condition.states != nil), ("direction", condition.direction != nil),
            ("tcpFlags", condition.tcpFlags != nil), ("fragment", condition.fragment != nil),
            ("dscp", condition.dscp != nil),
        ]
        for (field, isUsed) in unstable where isUsed {
            problem(
                "matches on \(field), which varies between packets of a connection",
                "remove it, or match on it in a rule chain")
        }
        var isSource = false
        switch rule.action {
        case .accept: return
        case .masquerade(let ports):
            isSource = true
            if let ports { check(ports, problem) }
        case .source(let target):
            isSource = true
            check(target, condition, problem)
        case .destination(let target):
            check(target, condition, problem)
            let ip = condition.ipProtocol
            let carriers = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp]
            if target.ports != nil, ip == nil || ip?.isInverted == true || !carriers.contains(ip?.value ?? 0) {
                problem("rewrites ports without a protocol that has them", "set protocol: tcp, udp or sctp")
            }
        }
        if !isSource, condition.outPorts != nil || condition.outPortGroup != nil {
            problem(
                "matches on the output port, which is not known until after DNAT",
                "leave outPort out of dnat rules")
        }
    }

    private func check(_ ports: PortRange, _ problem: (String, String) -> Void) {
        if ports.first > ports.last {
            problem("range \(ports) ends before it begins", "write \(ports.last)-\(ports.first)")
        } else if ports.first == 0 {
            problem("port 0 isn't valid", "use 1 to 65535")
        }
    }

    private func check(_ target: TranslationTarget, _ condition: Condition, _ problem: (String, String) -> Void) {
        if target.first.family != target.last.family {
            return problem("its first and last address are of different families", "use IPv4 or IPv6 for both")
        }
        if target.first > target.last {
            problem(
                "range \(target.first)-\(target.last) ends before it begins", "write \(target.last)-\(target.first)")
        } else if target.count > TranslationTarget.addressesPerTarget {
            problem(
                "has more than \(TranslationTarget.addressesPerTarget) NAT addresses",
                "use fewer, or several rules")
        }
        for address in [target.first, target.last] where !isHost(address) {
            problem("\(address) isn't a valid host address", "use a unicast address")
            break
        }
        let families = Set(
            ((condition.sources?.value ?? []).union(condition.destinations?.value ?? [])).map(\.family))
        if !families.isEmpty, !families.contains(target.first.family) {
            problem(
                "translates \(target.first.family == .ipv4 ? "IPv6 to IPv4" : "IPv4 to IPv6")",
                "use addresses of the family that the rule matches")
        }
        if let ports = target.ports { check(ports, problem) }
    }

    /// Whether a machine can have the address.
    package func isHost(_ address: IPAddress) -> Bool {
        if address.isMulticast || (address.high | address.low) == 0 { return false }
        return address.family == .ipv6
            ? address.high != 0 || address.low > 1
            : address.high >> 56 != 127
                && address.high >> 56 != 0 && address.high >> 60 != 0xf
    }

    private func checkFloating(of router: Router, _ found: inout [Problem]) {
        let list = router.translation.floating
        if list.count > Translation.floatingPerRouter {
            found.add(
                router.path, "has \(list.count) floating IPs, but the limit is \(Translation.floatingPerRouter)",
                remedy: "spread the workloads over several routers")
        }
        if list.isEmpty { return }
        let own = ports(of: router.path)
        let networks = own.flatMap { port in port.addresses.map { (address: $0, port: port) } }
        let index = PrefixIndex(networks.map(\.address.network))
        let holders = Dictionary(networks.map { ($0.address.address, $0.port) }) { first, _ in first }
        let names = Set(own.map(\.path.name))
        lazy var portRemedy = "name one of: \(names.sorted().joined(separator: ", "))"
        var addresses: Set<IPAddress> = []
        var targets: Set<FloatingAddress> = []
        for floating in list {
            let name = "\(router.path) floating IP \(floating.address)"
            func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
            if !addresses.insert(floating.address).inserted {
                problem("appears twice", "map each floating IP to one workload")
            }
            if floating.address.family != floating.target.family {
                problem(
                    "maps to \(floating.target), which is in a different address family",
                    "use IPv4 with IPv4, IPv6 with IPv6")
            }
            for address in [floating.address, floating.target] where !isHost(address) {
                problem("\(address) isn't a valid host address", "use a unicast address")
            }
            if let holder = holders[floating.address] {
                problem("is already the address of router port \(holder.path)", "use another address, or a dnat rule")
            }
            let isOfProvider = router.providerRange(containing: floating.address) != nil
            let near = isOfProvider ? nil : index.first(containing: floating.address).map { networks[$0].port }
            if let port = floating.port {
                if !names.contains(port) {
                    problem(
                        "port \(port) does not exist",
                        portRemedy)
                }
            } else if near == nil, !isOfProvider {
                problem(
                    "is not in any network of the router",
                    router.outside == .hosts
                        ? "have an operator add it to providerAddresses, or set the router's external port"
                        : "set the router's external port, as in port: uplink")
            }
            // A machine can have only one source address per router port.
            let seen = FloatingAddress(
                floating.target, target: floating.target, port: floating.port ?? near?.path.name)
            if !targets.insert(seen).inserted {
                problem(
                    "\(floating.target) already has a floating IP on that port",
                    "give each workload one floating IP per router port")
            }
        }
        checkSourceTargets(of: router, &found)
    }

    /// Every rule may cover every floating IP. So this goes in the order of the report, and ends when that is full.
    private func checkSourceTargets(of router: Router, _ found: inout [Problem]) {
        let targets = router.translation.rules.compactMap { rule in
            if case .source(let target) = rule.action { (id: rule.id, target: target) } else { nil }
        }
        if targets.isEmpty { return }
        let full = found.count + Problem.maxReported
        let copies = Dictionary(grouping: router.translation.floating.map(\.address), by: \.description)
        for (text, addresses) in copies.sorted(by: { $0.key < $1.key }) where found.count < full {
            for address in addresses.prefix(Problem.maxReported) {
                for (id, target) in targets
                where target.first <= address && address <= target.last && target.first.family == address.family {
                    found.add(
                        "\(router.path) floating IP \(text)", "nat rule \(id) uses it for SNAT",
                        remedy: "exclude it from \(target), or remove the floating IP")
                }
            }
        }
    }
}

extension Router {
    /// Reports a list that is too far over its limit to compare its items. Released versions word that refusal differently, so
    /// it must happen before the Raft log.
    package var oversizeProblem: Problem? {
        let lists = [
            ("nat rules", translation.rules.count, Translation.rulesPerRouter),
            ("floating IPs", translation.floating.count, Translation.floatingPerRouter),
            ("VIPs", translation.virtual.count, VirtualAddress.perRouter),
            (
                "port ranges in one VIP", translation.virtual.map(\.ports.count).max() ?? 0,
                VirtualAddress.rangesPerAddress
            ),
        ]
        return lists.first { $0.1 > 2 * $0.2 }.map {
            Problem(path, "has \($1) \($0), but the limit is \($2)", remedy: "use fewer, or several routers")
        }
    }
}
