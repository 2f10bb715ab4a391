// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import FoundationEssentials
import Glibc
import Topology
import Wire

/// `selvage member`.
struct MemberCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "member",
        abstract: "Show, change, add or remove the members of a load balancer pool.",
        discussion: """
            Existing TCP connections stay on a member when it is drained, goes down or changes weight. Removing a \
            member terminates its connections.

            CONFIGURED is the state set with --state, and HEALTH is the health check result. A member receives new \
            connections only while CONFIGURED is up and HEALTH isn't down. HEALTH is drained while the member's host \
            is drained; such a member receives new connections only if no other member can.

                selvage member
                selvage member shop/www
                selvage member shop/www 10.0.1.12:8080 --state drain --wait
                selvage member shop/www 10.0.1.14:8080 --add --weight 2
                selvage member shop/www 10.0.1.12:8080 --remove
                selvage member shop/www 'group web:8080' --add

            \(ExitStatus.help)
            """)
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: ForceOption
    @OptionGroup var output: OutputOptions
    @Argument(help: "The pool, as tenant/pool or a unique name. Omit to show all pools.", completion: .pools) var pool:
        String?
    @Argument(
        help: """
            The member: an IP address, BRIDGE/PORT, a port name or alias, or 'group NAME'. Append :PORT if the member \
            has its own port number ([ADDRESS]:PORT for IPv6). Omit to show all members.
            """
    )
    var address: String?
    @Option(help: "The member's state: up, drain (sticky clients only) or down (no new connections).") var state:
        String?
    @Option(help: "The member's relative weight, from 0 to \(PoolMember.largestWeight).") var weight: Int?
    @Flag(help: "Add the member to the pool.") var add = false
    @Flag(help: "Remove the member from the pool.") var remove = false
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    func validate() throws {
        if add, remove { throw ValidationError("--add and --remove are mutually exclusive") }
        let isChange = add || remove || state != nil || weight != nil
        if address == nil, isChange { throw ValidationError("specify the member, such as 10.0.1.12:8080") }
        if address != nil, !isChange {
            throw ValidationError("there is nothing to set: pass --state, --weight, --add or --remove")
        }
        if stale, isChange { throw ValidationError("--stale only shows members: a change needs a quorum") }
        if remove, state != nil || weight != nil {
            throw ValidationError("--remove can't be combined with --state or --weight")
        }
    }

    func perform() async throws {
        guard let name = pool else { return try await showAll() }
        let pool = try await Objects.resolve(name, of: Pool.kind, client, stale: stale)
        guard let address else { return try await show(pool) }
        try await change(address, of: pool)
    }

    /// A pool in the list of all.
    private struct PoolMembers: Encodable {
        var pool: String
        var members: [MemberAnswer]
    }

    private static let columns = [
        "MEMBER", "WEIGHT", "CONFIGURED", "ROUTER", "HEALTH", "REASON", "SINCE", "CONNECTIONS",
    ]

    private var query: [(String, String)] { stale ? [("stale", "true")] : [] }

    private func members(of pool: String) async throws -> [MemberAnswer] {
        let path = "/v1/pools/\(percentEncoded(pool))/members"
        return try await client.value("GET", path, query: query)
    }

    private func show(_ pool: String) async throws {
        let members = try await members(of: pool)
        try output.show(members) {
            table(Self.columns, members.flatMap(Self.rows), none: "no members")
            // Scripts read lines of members.
            if isatty(STDOUT_FILENO) == 1 { print(lines: "\n\(Self.summary(members))") }
        }
    }

    private func showAll() async throws {
        var pools: [PoolMembers] = []
        for name in try await Objects.list(client, Pool.kind, query).compactMap({ $0["name"]?.text }) {
            pools.append(PoolMembers(pool: name, members: try await members(of: name)))
        }
        try output.show(pools) {
            let rows = pools.flatMap { one in
                let rows = one.members.flatMap(Self.rows)
                return (rows.isEmpty ? [["", "", "", "", "", "no members", "", "", ""]] : rows).map { [one.pool] + $0 }
            }
            table(["POOL"] + Self.columns, rows, none: "no pools")
        }
    }

    /// The last cell of each row is the member's port. Its column appears only for pools with selectors.
    private func table(_ columns: [String], _ rows: [[String]], none: String) {
        guard rows.contains(where: { $0.last != "" }) else {
            return output.table(columns, rows.map { $0.dropLast() }, none: none)
        }
        output.table(columns + ["WORKLOAD"], rows, none: none)
    }

    private static func rows(_ one: MemberAnswer) -> [[String]] {
        let known = [name(one.member), one.member["weight"]?.text ?? "1", one.member["state"]?.text ?? "up"]
        if one.views.isEmpty {
            return [known + ["", "", "no router sends it connections", "", "", one.workload ?? ""]]
        }
        return one.views.map {
            let health = $0.isDrained == true ? "drained" : $0.health
            return known + [
                $0.router, health, $0.reason ?? "", $0.since ?? "", "\($0.connections)", one.workload ?? "",
            ]
        }
    }

    /// Summarizes how many members accept new clients.
    static func summary(_ members: [MemberAnswer]) -> String {
        let serving = members.filter { one in
            (one.member["state"]?.text ?? "up") == "up" && one.member["weight"] != .integer(0)
                && one.views.contains { $0.health != "down" }
        }
        let preferred = serving.count { $0.views.contains { $0.health != "down" && $0.isDrained != true } }
        return "New connections go to \(preferred > 0 ? preferred : serving.count) of \(members.count) members."
    }

    private func change(_ member: String, of pool: String) async throws {
        var new = try parse(member).value(.api)
        let path = "/v1/pools/\(percentEncoded(pool))"
        var resource: Value = try await client.value("GET", path)
        var members = resource["members"]?.items ?? []
        var place = members.firstIndex { Self.name($0) == Self.name(new) }
        let selected =
            add || place != nil && new["workload"] == nil ? nil : try await entry(overriding: Self.name(new), in: pool)
        if let (own, selector) = selected {
            if let selector, remove {
                throw Complaint(
                    """
                    \(member) is in \(pool) through \(Self.name(selector)): remove that selector, or pass --state down
                    """)
            }
            place = members.firstIndex { Self.name($0) == Self.name(own) }
            if place == nil { (place, members) = (members.count, members + [own]) }
        }
        if add {
            if place != nil { throw Complaint("\(member) is already in \(pool): omit --add") }
            (new["weight"], new["state"]) = (.integer(weight ?? 1), .string(state ?? "up"))
            members.append(new)
        } else {
            guard let place else {
                let found = try await self.members(of: pool).filter { $0.workload != nil }.map(\.member)
                let known = (members + found).map { Self.name($0) }.joined(separator: ", ")
                throw Complaint(
                    "\(member) is not a member of \(pool): it has \(known.isEmpty ? "none" : known); --add adds one")
            }
            if remove {
                members.remove(at: place)
            } else {
                if let state { members[place]["state"] = .string(state) }
                if let weight { members[place]["weight"] = .integer(weight) }
                if let selector = selected?.selector,
                    ["state", "weight"].allSatisfy({ selector[$0]?.text == members[place][$0]?.text })
                {
                    members.remove(at: place)
                }
            }
        }
        let revision = resource["revision"]?.text ?? "0"
        resource["members"] = .array(members)
        let sent = Array(try JSONEncoder().encode(resource))
        let response = try await client.ask {
            try await $0.call(
                "PUT", path, query: waiting.query + forcing.query, headers: [("If-Match", "\(revision)")], body: sent)
        }
        let answer = try ChangeAnswer(response)
        let what =
            remove
            ? "was removed from"
            : add
                ? "was added to"
                : "has \([state.map { "state \($0)" }, weight.map { "weight \($0)" }].compactMap(\.self).joined(separator: " and ")) in"
        try output.show(answer) { print("\(member) \(what) \(pool), revision \(answer.revision)") }
        if add, try parse(member).selector != nil { note("selvage member \(pool) lists the workloads that it selects") }
        try waiting.report(answer.wait)
    }

    /// An entry for the port of a member that a selector has found. An entry for its address would outlive the workload.
    private func entry(overriding name: String, in pool: String) async throws -> (entry: Value, selector: Value?)? {
        for found in try await members(of: pool) {
            guard let port = found.workload.flatMap({ PortPath($0) }) else { continue }
            var entry = try parse(
                "\(port.device.name)/\(port.name)" + (found.member["port"]?.text.map { ":\($0)" } ?? "")
            ).value(.api)
            (entry["weight"], entry["state"]) = (found.member["weight"], found.member["state"])
            if [found.member, entry].map(Self.name).contains(name) { return (entry, found.selector) }
        }
        return nil
    }

    private static func name(_ member: Value) -> String {
        let group = member["group"]?.text.map { "group \($0)" }
        let address = group ?? ["workload", "alias", "address"].compactMap { member[$0]?.text }.first ?? ""
        guard let port = member["port"]?.text else { return address }
        return address.contains(":") ? "[\(address)]:\(port)" : "\(address):\(port)"
    }

    private func parse(_ text: String) throws -> PoolMember {
        if let address = IPAddress(text) { return PoolMember(address) }
        var (member, name) = (PoolMember.blank, text)
        if let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]), port > 0 {
            (member.port, name) = (port, String(text[..<colon]))
        }
        if let address = IPAddress(
            name.hasPrefix("[") && name.hasSuffix("]") ? String(name.dropFirst().dropLast()) : name)
        {
            member.address = address
        } else if name.contains(":") || !name.contains(where: \.isLetter)
            || name.split(separator: ".").count(where: { UInt8($0) != nil }) > 1
        {
            throw Complaint(
                "\(text): expected a member such as 10.0.1.12, 10.0.1.12:8080, [fd00::12]:8080 or lan/vm:8080",
                ExitStatus.usage)
        } else if name.hasPrefix("group ") {
            member.group = String(name.trimmingPrefix("group "))
        } else if name.contains("/") {
            member.workload = name
        } else {
            member.alias = String(name.trimmingPrefix("alias "))
        }
        return member
    }
}
