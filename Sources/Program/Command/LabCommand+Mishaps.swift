// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Lab
import Linux

/// Commands that give single hosts of a lab bad cables, clocks and disks.
extension LabCommand {
    private static func hosts(_ list: String) throws -> [String] {
        let hosts = list.split(separator: ",").map(String.init)
        guard !hosts.isEmpty else { throw ValidationError("specify a host, or a comma-separated list of hosts") }
        return hosts
    }

    struct CutCommand: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "cut", abstract: "Drop packets between hosts by direction, destination port or size.",
            discussion: """
                Cuts are cumulative. To remove one cut, repeat its command with --end. To remove all cuts, run selvage \
                lab heal.

                    selvage lab cut h1 h2                      # h2 receives nothing from h1
                    selvage lab cut h1,h2 h3 --port udp/7420   # a firewall on h3
                    selvage lab cut h1 h2,h3 --both --mtu 1400 # a bad switch port
                """)
        @OptionGroup var options: Options
        @Argument(help: "The sending hosts, separated by commas.") var from: String
        @Argument(help: "The receiving hosts, separated by commas.") var to: String
        @Flag(help: "Drop packets in both directions.") var both = false
        @Option(help: "Drop only this traffic: a destination port, such as tcp/7420 or udp/4789, or gre.") var port:
            String?
        @Option(help: "Drop only IP packets larger than this many bytes.") var mtu: UInt16?
        @Flag(help: "Remove the cut instead of adding it.") var end = false

        mutating func run() throws {
            let traffic = port.flatMap(Cut.Traffic.init)
            if let port, traffic == nil {
                throw ValidationError("--port \(port): expected tcp/NUMBER, udp/NUMBER or gre")
            }
            if let mtu, mtu < 68 { throw ValidationError("--mtu \(mtu): the smallest MTU of IPv4 is 68") }
            var cuts: Set<Cut> = []
            for sender in try hosts(from) {
                for receiver in try hosts(to) where receiver != sender {
                    cuts.insert(Cut(from: sender, to: receiver, traffic: traffic, mtu: mtu))
                    if both { cuts.insert(Cut(from: receiver, to: sender, traffic: traffic, mtu: mtu)) }
                }
            }
            guard !cuts.isEmpty else { throw ValidationError("a cut needs two different hosts") }
            _ = try Lab.running(options.name).ask(end ? .endCuts(Array(cuts)) : .cut(Array(cuts)))
            for cut in cuts.map(\.description).sorted() { print("\(cut) \(end ? "pass again" : "are dropped")") }
        }
    }

    struct Clock: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "clock", abstract: "Skew or restore the clocks of lab hosts.",
            discussion: """
                The change takes effect immediately on running nodes. It doesn't affect programs other than Selvage.

                    selvage lab clock h1 --behind 10m
                    selvage lab clock h1,h2,h3 --ahead 5y
                    selvage lab clock h1    # restore the clock
                """)
        @OptionGroup var options: Options
        @Argument(help: "The hosts, separated by commas.") var hosts: String
        @Option(help: "Set the clock ahead by this duration: a whole number followed by s, m, h, d or y.") var ahead:
            String?
        @Option(help: "Set the clock back by this duration: a whole number followed by s, m, h, d or y.") var behind:
            String?

        private static let units: [Character: Int64] = ["s": 1, "m": 60, "h": 3600, "d": 86_400, "y": 365 * 86_400]

        private static func seconds(_ text: String) throws -> Int64 {
            guard let unit = text.last.flatMap({ units[$0] }), let count = UInt32(text.dropLast()),
                Int64(count) * unit <= LabClock.largestOffset
            else { throw ValidationError("\(text): expected a whole number followed by s, m, h, d or y, up to 200y") }
            return Int64(count) * unit
        }

        mutating func run() throws {
            if ahead != nil, behind != nil { throw ValidationError("give either --ahead or --behind") }
            let offset = try Self.seconds(ahead ?? "0s") - Self.seconds(behind ?? "0s")
            _ = try Lab.running(options.name).ask(.clock(hosts: try LabCommand.hosts(hosts), offset: offset))
            print("\(hosts): the clock is \(ahead.map { "\($0) ahead" } ?? behind.map { "\($0) behind" } ?? "correct")")
        }
    }

    struct Disk: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "disk", abstract: "Inject a disk fault on a lab host.",
            discussion: """
                The lab must have been started with --disks.

                  full       leave no free space on the disk
                  hang       stall writes, so that fsync never returns
                  save       save a copy of the disk, like a VM snapshot
                  rollback   kill the node and restart it from the saved copy
                  clone      start a second node from a copy of the disk, at another address
                  ok         undo full, hang and clone

                    selvage lab disk h1 full
                """)
        @OptionGroup var options: Options
        @Argument(help: "The lab host.") var host: String
        @Argument(help: "The action to perform on the host's disk.") var change: DiskChange

        mutating func run() throws {
            _ = try Lab.running(options.name).ask(.disk(host: host, change))
            let result =
                switch change {
                case .full: "is full"
                case .hang: "hangs"
                case .save: "is saved"
                case .rollback: "is rolled back, and its node is running"
                case .clone: "has a running clone"
                case .ok: "works"
                }
            print("the disk of \(host) \(result)")
        }
    }
}

extension DiskChange: ExpressibleByArgument {}
