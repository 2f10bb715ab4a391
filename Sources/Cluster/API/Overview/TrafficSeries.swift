// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import Linux
import Store
import Topology
import Wire

/// Packets of the last minutes, in equal steps that end now. Oldest first.
struct TrafficSeries: Codable, Sendable {
    var stepSeconds = step
    var passed = [Amount](repeating: Amount(), count: steps)
    var dropped = [Amount](repeating: Amount(), count: steps)
    /// Packets for which the hosts' logs had no room.
    var leftOut: UInt64 = 0
    /// Hosts that didn't answer.
    var silent: [String] = []

    private static let step = 10
    private static let steps = TrafficLog.seconds / step

    mutating func add(_ other: TrafficSeries) {
        passed = zip(passed, other.passed).map(+)
        dropped = zip(dropped, other.dropped).map(+)
        leftOut &+= other.leftOut
    }

    /// Spreads packets evenly over the time in which they were seen.
    ///
    /// - Parameter ages: in nanoseconds.
    mutating func add(_ amount: Amount, isDropped: Bool, ages: ClosedRange<UInt64>) {
        let length = UInt64(Self.step) * 1_000_000_000
        var rest = amount
        var age = ages.lowerBound
        while age <= ages.upperBound, age / length < Self.steps {
            let end = min(ages.upperBound + 1, (age / length + 1) * length)
            let share = Double(end - age) / Double(ages.upperBound + 1 - age)
            let part = Amount(packets: UInt64(Double(rest.packets) * share), bytes: UInt64(Double(rest.bytes) * share))
            let place = Self.steps - 1 - Int(age / length)
            if isDropped { dropped[place] += part } else { passed[place] += part }
            rest = Amount(packets: rest.packets &- part.packets, bytes: rest.bytes &- part.bytes)
            age = end
        }
    }
}

extension Questions {
    static let series = NodeQuestion("series", "", ["of": ""], by: .members, on: .details) { node, arguments in
        let parts = (arguments["of"] ?? "").split(separator: "/").map(String.init)
        func isMeant(_ port: PortPath?) -> Bool {
            port.map { [$0.device.tenant, $0.device.name, $0.name].starts(with: parts) } ?? false
        }
        let logs = node.agent.trafficLogs()
        let now = monotonicNanoseconds()
        var series = TrafficSeries()
        for log in logs {
            series.leftOut &+= log.leftOut(since: 0, of: parts.first.map(Tag.tenant))
            for entry in log.entries(since: 0) where parts.isEmpty || isMeant(entry.fate.from) || isMeant(entry.fate.to)
            {
                if entry.fate.from?.isMonitor == true || entry.fate.to?.isMonitor == true { continue }
                let youngest = now - min(now, entry.last)
                series.add(
                    entry.amount, isDropped: entry.fate.drop != nil,
                    ages: youngest...max(youngest, now - min(now, entry.first)))
            }
        }
        return series
    }
}
