// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Consensus
import Fields
import Founding
import Glibc
import Store
import Wire

/// Commands for snapshots.
extension ClusterCommand {
    struct SnapshotCommand: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "snapshot",
            abstract: "Save, inspect or restore a snapshot of the cluster state.",
            discussion: "    selvage cluster snapshot save backup.snap",
            subcommands: [Save.self, Inspect.self, Restore.self])

        struct Save: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "save", abstract: "Save a snapshot to a file.",
                discussion: """
                        selvage cluster snapshot save backup.snap
                        selvage cluster snapshot save - | gzip > backup.snap.gz
                    """)
            @OptionGroup var output: OutputOptions
            @Argument(help: "The file to write, or - for standard output.") var file: String
            @Flag(help: "Save the node's local state, which works without a quorum but may be out of date.") var stale =
                false
            @OptionGroup var client: ClientOptions

            func perform() async throws {
                let isPiped = FileArgument.isStandardOutput(file)
                if isPiped, isatty(STDOUT_FILENO) == 1 {
                    throw Complaint("a snapshot is binary: redirect standard output, or name a file", ExitStatus.usage)
                }
                let answer = try await client.ask { node in
                    var node = node
                    node.maxBodyBytes = StoreLimits.snapshotBytes
                    return try await node.call("GET", "/v1/cluster/snapshot", query: stale ? [("stale", "true")] : [])
                }
                // Check that the snapshot is complete before it replaces the file. It may be newer than this command.
                let outline = try SnapshotFile.check(answer.body)
                try FileArgument.write(answer.body, to: file)
                if isPiped { return }
                try output.show(outline) {
                    let facts = [
                        outline.revision.map { "revision \($0)" }, outline.rows.map { "\($0) rows" },
                        "\(outline.size) bytes",
                    ]
                    print("\(file): \(facts.compactMap(\.self).joined(separator: ", "))")
                }
            }
        }

        struct Inspect: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "inspect", abstract: "Verify a snapshot's integrity and summarize its contents.",
                discussion: "    selvage cluster snapshot inspect backup.snap")
            @OptionGroup var output: OutputOptions
            @Argument(help: "The snapshot file, or - for standard input.") var file: String

            func perform() async throws {
                let bytes = try FileArgument.readSnapshot(file)
                let (state, summary) = try SnapshotFile.decode(bytes)
                // The saved leases begin with their number.
                var leases = ByteReader(try SnapshotFile.leases(in: bytes))
                let rows = [
                    "leases": "\(leases.isAtEnd ? 0 : try leases.count())",
                    "cluster": "\(state.cluster?.name ?? "") (\(summary.cluster))",
                    "revision": "\(summary.revision)",
                    "index": "\(summary.info.position.index)", "term": "\(summary.info.position.term)",
                    "rows": "\(summary.rows)", "bytes": "\(summary.size)", "sha256": summary.hash,
                    "state": summary.digest.description,
                    "nodes": state.nodes.values.map(\.name).sorted().joined(separator: ", "),
                ]
                try output.show(rows) {
                    let pairs = rows.sorted { $0.key < $1.key }.map { (name: $0.key, value: $0.value) }
                    for line in Columns.lines(pairs, least: 10) { print(line) }
                }
            }
        }

        struct Restore: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "restore", abstract: "Create a new single-node cluster from a snapshot.",
                discussion: """
                    The new cluster keeps the topology and the access keys. It gets a new ID and a new CA, so it \
                    rejects nodes of the old cluster. Join the other hosts again afterward.

                        selvage cluster snapshot restore backup.snap --name n1
                    """)
            @OptionGroup var output: OutputOptions
            @Argument(help: "The snapshot file, or - for standard input.") var file: String
            @OptionGroup var node: NewNodeOptions
            @Option(help: "Name of the cluster. Default: the name in the snapshot.") var cluster: String?

            func perform() async throws {
                let new = try node.resolve()
                try node.checkAddresses(of: new, mayComeLater: true)
                let done = try Founding.restore(
                    try FileArgument.readSnapshot(file), new, cluster: cluster, in: NodeDirectory(node.data))
                try output.show(["cluster": done.cluster, "node": node.name]) {
                    print(
                        lines: """
                            Cluster \(done.cluster) has the topology of revision \(done.revision); its first node is \(node.name).
                            Start it:             \(ClusterCommand.start(node.data))
                            """)
                }
            }
        }
    }
}
