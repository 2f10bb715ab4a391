// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import FoundationEssentials
import Glibc
import Lab
import Linux
import Manifest
import Topology
import Wire

/// `selvage lab`: a complete cluster on this machine.
struct LabCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lab", abstract: "Run a test cluster on this computer, without root or kernel modules.",
        discussion: """
            Hosts and workloads are network namespaces inside one user namespace. Each host runs its own node.

                selvage lab up cluster-examples/two-tenants.yaml
                selvage lab check
                selvage lab exec acme/web/vm1 -- ping 10.0.2.21
                selvage lab kill h1
                selvage lab partition h1 h2,h3
                selvage lab down
            """,
        subcommands: [
            Up.self, Down.self, Status.self, Check.self, Apply.self, Exec.self, Ping.self, Kill.self,
            Start.self, Partition.self, CutCommand.self, Heal.self, Clock.self, Disk.self, Supervise.self,
        ])

    struct Options: ParsableArguments {
        @Option(name: .customLong("lab"), help: "Name of the lab, if several are running.")
        var name: String?

        /// Arguments that select the same lab in a suggested command.
        var again: String { name.map { " --lab \($0)" } ?? "" }
    }

    /// Derives a lab's name from its file name.
    static func defaultName(_ file: String) -> String {
        let base = URL(fileURLWithPath: file).deletingPathExtension().lastPathComponent
        let name = String(base.map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "-" }.prefix(32))
        return name.first.map { $0.isLetter || $0.isNumber } == true ? name : "lab"
    }

    struct Up: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "up", abstract: "Start a lab, test its manifest's expectations, and leave it running.",
            discussion: """
                    selvage lab up network.yaml --lab demo
                """)
        @Argument(help: "A manifest with a lab section. Default: a built-in example.") var file: String?
        @Option(name: .customLong("lab"), help: "Name of the lab. Default: the file's name.") var name: String?
        @Flag(help: "Don't test the expectations.") var noCheck = false
        @Flag(help: "Stay in the foreground, and stop the lab on Ctrl-C.") var attach = false
        @Flag(help: "Give each host its own disk. Required for selvage lab disk.") var disks = false

        mutating func run() throws {
            if attach { try Signals.startCatching() }
            let lab = try Lab.up(
                file: file, name: name ?? file.map(LabCommand.defaultName) ?? "example", hasDisks: disks)
            var isRight = true
            do {
                if case .status(let status) = try lab.ask(.status) { LabPrinter.headline(status) }
                if !noCheck { isRight = try LabPrinter.check(lab) }
            } catch {
                lab.down()
                throw error
            }
            LabPrinter.hints(lab)
            if attach {
                while Signals.next() == SIGCHLD {}
                lab.down()
            }
            if !isRight { throw ExitCode(1) }
        }
    }

    struct Down: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "down", abstract: "Stop a lab and remove everything that it created.",
            discussion: """
                    selvage lab down --lab demo
                """)
        @OptionGroup var options: Options
        @Flag(help: "Stop all labs.") var all = false

        mutating func run() throws {
            let names = try LabDirectory.all()
            if all {
                for name in names { try end(name) }
            } else if let name = options.name {
                try end(name)
            } else if names.count > 1 {
                throw LabError(
                    "there are several labs: \(names.joined(separator: ", "))", "choose one with --lab NAME, or --all")
            } else if let only = names.first {
                try end(only)
            }
        }

        private func end(_ name: String) throws {
            let lab = try Lab(name: name)
            let wasThere = lab.isRunning
            lab.down()
            print(wasThere ? "lab \(name) has stopped" : "no lab \(name) is running")
        }
    }

    struct Status: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Show the lab's hosts and workloads.",
            discussion: """
                    selvage lab status
                """)
        @OptionGroup var options: Options
        @OptionGroup var output: OutputOptions

        mutating func run() throws {
            guard case .status(let status) = try Lab.running(options.name).ask(.status) else { return }
            try output.show(status) { LabPrinter.status(status) }
        }
    }

    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Test connectivity in the lab against the manifest's expectations.",
            discussion: """
                Exits with status 0 if all expectations are met, and 1 otherwise.

                    selvage lab check
                """)
        @OptionGroup var options: Options
        @OptionGroup var output: OutputOptions

        mutating func run() throws {
            let lab = try Lab.running(options.name)
            if !output.isTable {
                guard case .check(let results) = try lab.ask(.check) else { return }
                try output.show(results) {}
                if !results.allSatisfy(\.isRight) { throw ExitCode(1) }
            } else if try !LabPrinter.check(lab) {
                throw ExitCode(1)
            }
        }
    }

    struct Apply: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "apply", abstract: "Apply a manifest to the running lab.",
            discussion: """
                The whole manifest is validated first. If it has any errors, nothing is changed.

                    selvage lab apply network.yaml
                """)
        @Argument(help: "The manifest file.") var file: String
        @OptionGroup var options: Options

        mutating func run() throws {
            let lab = try Lab.running(options.name)
            let text = try ManifestFile.text(at: file)
            _ = try ManifestReader.read(text, file: file)
            _ = try lab.ask(.apply(text: text, file: file))
            print("applied")
        }
    }

    struct Exec: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "exec", abstract: "Run a command in a lab workload or on a lab host.",
            discussion: """
                The command runs in the current directory.

                    selvage lab exec acme/web/vm1 -- ping 10.0.2.21
                    selvage lab exec h1 -- tcpdump -Z root -ni eth0    # if root started the lab
                """)
        @OptionGroup var options: Options
        @Argument(help: "A workload, as tenant/device/port, or a host.") var place: String
        @Argument(parsing: .postTerminator, help: "The command to run. Default: a shell.") var command: [String] = []

        mutating func run() throws {
            let status = try Lab.running(options.name).execute(in: place, command.isEmpty ? [Lab.shell] : command)
            if status != 0 { throw ExitCode(status) }
        }
    }

    struct Ping: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "ping", abstract: "Ping a workload or an IP address from a lab workload.",
            discussion: """
                    selvage lab ping acme/web/vm1 10.0.1.12
                """)
        @OptionGroup var options: Options
        @Argument(help: "The source workload, as tenant/device/port.") var from: String
        @Argument(help: "The destination workload or IP address.") var to: String
        @Option(name: .shortAndLong, help: "The number of echo requests to send.") var count = 4

        mutating func run() throws {
            let lab = try Lab.running(options.name)
            let machines = try lab.manifest().lab?.machines ?? [:]
            let machine = machines.first { $0.key.description == to }?.value
            guard machine != nil || IPAddress(to) != nil else {
                let known = machines.keys.map(\.description).sorted().joined(separator: ", ")
                throw LabError("\(to): not a workload or an IP address", "the workloads are \(known)")
            }
            let address = machine?.addresses.first?.address.description ?? to
            let status = try lab.execute(in: from, ["ping", "-c", "\(count)", "-i", "0.2", address])
            if status != 0 { throw ExitCode(status) }
        }
    }

    struct Start: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "start", abstract: "Start a lab host's node after it was killed or has exited.",
            discussion: """
                    selvage lab start h2
                """)
        @OptionGroup var options: Options
        @Argument(help: "The lab host.") var host: String

        mutating func run() throws {
            _ = try Lab.running(options.name).ask(.start(host: host))
            print("the node of \(host) is running")
        }
    }

    struct Kill: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "kill", abstract: "Kill a lab host's node to simulate a crash.",
            discussion: """
                The host's workloads keep running, but have no connectivity until you run selvage lab start.

                    selvage lab kill h2
                """)
        @OptionGroup var options: Options
        @Argument(help: "The lab host.") var host: String

        mutating func run() throws {
            _ = try Lab.running(options.name).ask(.kill(host: host))
            print("the node of \(host) was killed; restart it with selvage lab start \(host)\(options.again)")
        }
    }

    struct Partition: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "partition",
            abstract: "Partition the underlay into groups of hosts that can't reach each other.",
            discussion: """
                Any hosts that you don't list form one more group. --zone partitions a single tunnel zone, which \
                simulates the failure of one of several switches. Run selvage lab heal to restore connectivity.

                    selvage lab partition h1,h2 h3
                    selvage lab partition 'h1,h2 | h3'
                    selvage lab partition --zone second h1 h2 h3
                """)
        @OptionGroup var options: Options
        @Option(help: "The tunnel zone to partition. Default: all zones.") var zone: String?
        @Argument(help: "The groups, each a comma-separated list of hosts.") var groups: [String]

        mutating func run() throws {
            let groups = groups.flatMap { $0.split(whereSeparator: { $0 == "|" || $0 == " " }) }
                .map { $0.split(separator: ",").map(String.init) }.filter { !$0.isEmpty }
            _ = try Lab.running(options.name).ask(.partition(groups, zone: zone))
            print(
                """
                the underlay\(zone.map { " of zone \($0)" } ?? "") is partitioned; to undo: selvage lab \
                heal\(options.again)
                """)
        }
    }

    struct Heal: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "heal", abstract: "Remove all partitions and cuts to restore connectivity between hosts.",
            discussion: """
                    selvage lab heal
                """)
        @OptionGroup var options: Options

        mutating func run() throws {
            _ = try Lab.running(options.name).ask(.heal)
            print("all hosts can reach each other")
        }
    }

    /// Runs on the main thread, before any other starts: Swift's thread pool crashes until the lab has its own /proc.
    struct Supervise: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "supervise", abstract: "Run as a lab's init process. Started by selvage lab up.",
            shouldDisplay: false)
        @Option var directory: String
        @Option var file: String
        @Option var ready: Int32
        @Flag var disks = false

        func run() throws {
            throw ExitCode(Supervisor.run(directory: directory, file: file, hasDisks: disks, ready: ready))
        }
    }
}
