// SPDX-License-Identifier: Apache-2.0
import Wire

/// Metrics in the Prometheus text format (exposition format 0.0.4).
package struct MetricsText: Sendable {
    package static let type = "text/plain; version=0.0.4; charset=utf-8"

    package private(set) var text = ""

    package init() {}

    /// One value of a metric.
    package struct Sample: Sendable {
        /// Label names and values. They distinguish the samples of a metric.
        package var labels: [(String, String)]
        package var value: Double

        package init(_ value: some BinaryInteger, _ labels: (String, String)...) {
            self.init(Double(value), labels)
        }
        package init(_ value: Double, _ labels: [(String, String)] = []) {
            self.labels = labels
            self.value = value
        }
    }

    /// Writes a value that only grows while the node runs. Its name must end in `_total`.
    package mutating func counter(_ name: String, _ help: String, _ samples: [Sample]) {
        family(name, "counter", help, samples)
    }
    /// Writes a value that only grows while the node runs. Its name must end in `_total`.
    package mutating func counter(_ name: String, _ help: String, _ value: some BinaryInteger) {
        family(name, "counter", help, [Sample(value)])
    }
    /// Writes a value that can rise and fall.
    package mutating func gauge(_ name: String, _ help: String, _ samples: [Sample]) {
        family(name, "gauge", help, samples)
    }
    /// Writes a value that can rise and fall.
    package mutating func gauge(_ name: String, _ help: String, _ value: some BinaryInteger) {
        family(name, "gauge", help, [Sample(value)])
    }

    /// Writes a distribution of durations. Its name must end in `_seconds`.
    package mutating func histogram(
        _ name: String, _ help: String, _ samples: [(labels: [(String, String)], counts: DurationCounts)]
    ) {
        if samples.isEmpty { return }
        head(name, "histogram", help)
        for (labels, durations) in samples {
            var below: UInt64 = 0
            for (bound, count) in zip(DurationCounts.bounds, durations.counts) {
                below &+= count
                line(name + "_bucket", labels + [("le", "\(Double(bound) / 1e9)")], Double(below))
            }
            line(name + "_bucket", labels + [("le", "+Inf")], Double(durations.count))
            line(name + "_sum", labels, Double(durations.sum) / 1e9)
            line(name + "_count", labels, Double(durations.count))
        }
    }

    mutating func family(_ name: String, _ type: String, _ help: String, _ samples: [Sample]) {
        if samples.isEmpty { return }
        head(name, type, help)
        for sample in samples { line(name, sample.labels, sample.value) }
    }

    private mutating func head(_ name: String, _ type: String, _ help: String) {
        text += "# HELP \(name) \(escaped(help, quotes: false))\n# TYPE \(name) \(type)\n"
    }

    private mutating func line(_ name: String, _ labels: [(String, String)], _ value: Double) {
        text += name
        if !labels.isEmpty {
            let list = labels.map { "\($0.0)=\"\(escaped($0.1, quotes: true))\"" }
            text += "{\(list.joined(separator: ","))}"
        }
        // Write whole numbers without a fraction. They are exact up to 2^53.
        let isWhole = value == value.rounded() && value.magnitude < 9e15
        text += isWhole ? " \(Int64(value))\n" : " \(value)\n"
    }

    private func escaped(_ text: String, quotes: Bool) -> String {
        var out = ""
        for character in text {
            switch character {
            case "\\": out += "\\\\"
            case "\n": out += "\\n"
            case "\"" where quotes: out += "\\\""
            default: out.append(character)
            }
        }
        return out
    }
}
