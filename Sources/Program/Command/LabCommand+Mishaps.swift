// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Lab
import Linux

/// Commands that give single hosts of a lab bad cables, clocks and disks.
extension LabCommand {
    private static func hosts(_ list: String) throws -> [String] {
        let hosts = list.split(separator: ",").map(String.init)
        guard !hosts.isEmpty else { throw ValidationError("name a host, or several with commas between them") }
        return hosts
    }

    struct CutCommand: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "cut", abstract: "Lose packets between hosts: in one direction, to one port, or large ones.",
            discussion: """
                Cuts add up. The same command with --end takes one back, selvage lab heal all of them.

                    selvage lab cut h1 h2                      # h2 receives nothing from h1
                    selvage lab cut h1,h2 h3 --port udp/7420   # a firewall on h3
                    selvage lab cut h1 h2,h3 --both --mtu 1400 # a bad switch port
                """)
        @OptionGroup var options: Options
        @Argument(help: "The sending hosts, with commas between them.") var from: String
        @Argument(help: "The receiving hosts.") var to: String
        @Flag(help: "Cut the other direction too.") var both = false
        @Option(help: "Only packets to this port, as tcp/7420 or udp/4789, or only gre.") var port: String?
        @Option(help: "Only IP packets of more bytes than this.") var mtu: UInt16?
        @Flag(help: "End this cut.") var end = false

        mutating func run() throws {
            let traffic = port.flatMap(Cut.Traffic.init)
            if let port, traffic == nil {
                throw ValidationError("--port \(port): write tcp/NUMBER, udp/NUMBER or gre")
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
            for cut in cuts.map(\.description).sorted() { print("\(cut) \(end ? "pass again" : "are lost")") }
        }
    }

    struct Clock: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "clock", abstract: "Set the clocks of hosts wrong, or right again.",
            discussion: """
                A running node sees the change at once. Other programs than Selvage don't see it.

                    selvage lab clock h1 --behind 10m
                    selvage lab clock h1,h2,h3 --ahead 5y
                    selvage lab clock h1    # restore the clock
                """)
        @OptionGroup var options: Options
        @Argument(help: "The hosts, with commas between them.") var hosts: String
        @Option(help: "A number with s, m, h, d or y.") var ahead: String?
        @Option(help: "A number with s, m, h, d or y.") var behind: String?

        private static let units: [Character: Int64] = ["s": 1, "m": 60, "h": 3600, "d": 86_400, "y": 365 * 86_400]

        private static func seconds(_ text: String) throws -> Int64 {
            guard let unit = text.last.flatMap({ units[$0] }), let count = UInt32(text.dropLast()),
                Int64(count) * unit <= LabClock.largestOffset
            else { throw ValidationError("\(text): write a whole number with s, m, h, d or y, up to 200y") }
            return Int64(count) * unit
        }

        mutating func run() throws {
            if ahead != nil, behind != nil { throw ValidationError("give either --ahead or --behind") }
            let offset = try Self.seconds(ahead ?? "0s") - Self.seconds(behind ?? "0s")
            _ = try Lab.running(options.name).ask(.clock(hosts: try LabCommand.hosts(hosts), offset: offset))
            print("\(hosts): the clock is \(ahead.map { "\($0) ahead" } ?? behind.map { "\($0) behind" } ?? "right")")
        }
    }

    struct Disk: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "disk", abstract: "Fill, hang, roll back or clone the disk of a host.",
            discussion: """
                The lab must have been started with --disks.

                  full       no more space
                  hang       writes never reach the disk: fsync doesn't return
                  save       keep a copy, as a snapshot of a virtual machine does
                  rollback   kill the node, and start it from that copy
                  clone      start a second node from a copy of the disk, at another address
                  ok         end full, hang and clone

                    selvage lab disk h1 full
                """)
        @OptionGroup var options: Options
        @Argument(help: "The host.") var host: String
        @Argument(help: "What happens to its disk.") var change: DiskChange

        mutating func run() throws {
            _ = try Lab.running(options.name).ask(.disk(host: host, change))
            let result =
                switch change {
                case .full: "is full"
                case .hang: "hangs"
                case .save: "is saved"
                case .rollback: "is rolled back, and its node runs"
                case .clone: "has a clone that runs"
                case .ok: "works"
                }
            print("the disk of \(host) \(result)")
        }
    }
}

extension DiskChange: ExpressibleByArgument {}
