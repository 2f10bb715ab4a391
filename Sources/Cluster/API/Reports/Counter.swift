// SPDX-License-Identifier: Apache-2.0

/// Figures of a node, read at one time. Commands, their JSON, `/metrics` and docs/reference/metrics.md follow from ``counters``.
package protocol Counts: Sendable {
    /// In the order in which commands print them.
    static var counters: [Counter<Self>] { get }
}

/// One figure that a node reports.
package struct Counter<Source: Sendable>: Sendable {
    /// Name in commands and their JSON; `nil`: only a metric.
    let name: String?
    /// `nil` if the figure isn't available now.
    let value: @Sendable (Source) -> UInt64?
    let metric: Metric?
    /// Meaning in the manual. Figures that share a metric each need their own.
    let help: String

    init(_ name: String?, _ value: @escaping @Sendable (Source) -> UInt64?, _ metric: Metric, help: String? = nil) {
        (self.name, self.value, self.metric, self.help) = (name, value, metric, help ?? metric.help)
    }

    /// A figure without a metric.
    init(_ name: String, _ value: @escaping @Sendable (Source) -> UInt64?, help: String) {
        (self.name, self.value, metric, self.help) = (name, value, nil, help)
    }
}

/// A Prometheus metric: a counter if its name ends in `_total`, otherwise a gauge.
struct Metric: Sendable {
    let name: String
    let help: String
    private(set) var labels: [(String, String)] = []

    init(_ name: String, _ help: String) { (self.name, self.help) = (name, help) }

    /// Makes the samples of a metric that differ in one label, given the label's value.
    static func by(_ label: String, _ name: String, _ help: String) -> @Sendable (String) -> Metric {
        { value in
            var metric = Metric(name, help)
            metric.labels = [(label, value)]
            return metric
        }
    }
}

extension Counts {
    /// Pairs of name and value.
    var rows: [[String]] {
        Self.counters.compactMap { counter in
            counter.name.flatMap { name in counter.value(self).map { [name, "\($0)"] } }
        }
    }

    package func write(to text: inout MetricsText) {
        let samples = Self.counters.compactMap { counter in
            counter.metric.flatMap { metric in counter.value(self).map { (metric: metric, value: Double($0)) } }
        }
        // The format demands that all samples of a metric stand together.
        for (name, family) in Dictionary(grouping: samples, by: \.metric.name).sorted(by: { $0.key < $1.key }) {
            let type = name.hasSuffix("_total") ? "counter" : "gauge"
            text.family(name, type, family[0].metric.help, family.map { .init($0.value, $0.metric.labels) })
        }
    }
}
