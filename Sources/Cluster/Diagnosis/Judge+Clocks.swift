// SPDX-License-Identifier: Apache-2.0

/// Judges the clocks of hosts.
extension Judge {
    private static let setting = "timedatectl set-ntp true"

    /// Blames the host whose clock differs from the most others. Of two hosts, either may be wrong.
    mutating func judgeClocks() {
        // Seconds by which a host's clock is ahead of others', where that is too much.
        var leads: [String: [String: Double]] = [:]
        var largest: Double?
        for host in hosts {
            for path in host.paths {
                guard let ahead = path.clockAheadSeconds else { continue }
                largest = max(largest ?? 0, abs(ahead))
                guard abs(ahead) > DoctorLimits.clockSeconds else { continue }
                leads[path.to, default: [:]][host.name] = ahead
                leads[host.name, default: [:]][path.to] = -ahead
            }
        }
        summaries[.clock] = largest.map { "clocks differ by \(Self.duration($0)) at most" }
        while let (host, others) = leads.max(by: { ($0.value.count, $0.key) < ($1.value.count, $1.key) }),
            let lead = others.min(by: { $0.key < $1.key })?.value
        {
            let names = Self.list(Array(others.keys))
            add(
                Finding(
                    .problem, .clock, on: host, "clock of \(host)",
                    "it is \(Self.duration(lead)) \(lead > 0 ? "ahead of" : "behind") \(names)",
                    remedy: others.count > 1
                        ? "on \(host): \(Self.setting)"
                        : "compare date -u on \(host) and \(names); on the one that is wrong: \(Self.setting)"))
            leads[host] = nil
            for other in others.keys { leads[other]?[host] = nil }
        }
        // A host without others has only its files to compare with. Two days allow for a file from a host with local time.
        for host in hosts where !findings.contains(where: { $0.check == .clock && $0.host == host.name }) {
            guard let made = host.programSeconds, case let lag = Double(made) - Double(host.clockSeconds),
                lag > 2 * 86_400
            else { continue }
            add(
                Finding(
                    .problem, .clock, on: host.name, "clock of \(host.name)",
                    "it is \(Self.duration(lag)) behind the modification time of the selvage binary",
                    remedy: "on \(host.name): \(Self.setting)"))
        }
    }
}
