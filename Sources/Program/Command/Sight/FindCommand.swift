// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import Wire

/// `selvage find`.
struct FindCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "find", abstract: "Find objects by address, MAC, name, interface or label.",
        discussion: """
            The search includes DHCP leases, declared addresses, the networks in rules and address groups, and published port numbers. A complete IP address must match exactly; any other text matches as a \
            substring. Exits with status 3 if nothing matches.

                selvage find 10.0.1.11
                selvage find tap100i0
                selvage find app=web
                selvage find service:default/web
            """)
    @Argument(help: "The text to look for.") var text: String
    @Option(help: "Show only this tenant's objects.") var tenant: String?
    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let mac = Reading(.manifest).read(.mac, .string(text), "", "")
        let isMAC = mac != nil && !text.allSatisfy(\.isHexDigit)
        let answer = try await client.get(
            "/v1/search", given(["text": isMAC ? mac?.description : text, "tenant": tenant, "limit": 1000]))
        var rows = answer["items"]?.items ?? []
        if let address = IPAddress(text) {
            rows.removeAll { row in row["addresses"]?.items.contains(.text(address)) != true }
        } else if let count = answer["count"]?.text.flatMap({ Int($0) }), count > rows.count {
            note("\(count - rows.count) more matches: narrow the search, or pass --tenant")
        }
        var columns = ["kind", "name", "addresses", "mac", "host", "interface", "state", "groups"].map { Column($0) }
        if rows.contains(where: { $0["origin"] != nil }) { columns.insert(Column("origin"), at: 2) }
        try output.show(rows) {
            output.table(
                columns.map(\.title), rows.map { row in columns.map { $0.cell(row) } }, none: "nothing matches \(text)")
        }
        if rows.isEmpty { throw ExitCode(ExitStatus.notFound) }
    }
}
