// SPDX-License-Identifier: Apache-2.0

extension IPFIX {
    /// Largest message, bytes: fits the MTU of every path.
    private static let mostBytes = 1400

    /// Set numbers of templates (RFC 7011 section 3.3.2).
    private enum SetID {
        static let templates: UInt16 = 2
        static let optionsTemplates: UInt16 = 3
    }

    /// Builds the messages of one observation domain and counts its records, so that collectors notice lost messages.
    package struct Exporter: Sendable {
        /// Number of the domain.
        package let domain: UInt32
        /// Name of the domain: the mirror's path.
        package let name: String
        /// The current sampling rate: one packet in this many.
        package var sample: UInt32
        /// The rate that collectors learned last, and multiply by; 0: none.
        private var announcedSample: UInt32 = 0
        /// Data records sent so far, options records included (RFC 7011 section 3.1).
        private var sequence: UInt32 = 0
        /// When templates are due, seconds since 1970.
        private var nextTemplates: UInt64 = 0

        /// Interval at which templates are repeated, seconds: UDP may lose them (RFC 7011 section 8.4).
        private static let refresh: UInt64 = 60

        /// Starts at sequence number 0.
        package init(domain: UInt32, name: String, sample: UInt32) {
            (self.domain, self.name, self.sample) = (domain, name, sample)
        }

        /// Messages with these flows, preceded by the templates when those are due.
        ///
        /// Flows that were sampled at an earlier rate come first, after an announcement of that rate.
        ///
        /// - Parameter now: seconds since 1970.
        package mutating func messages(_ flows: [Flow], now: UInt64) -> [[UInt8]] {
            var messages: [[UInt8]] = []
            let earlier = Set(flows.map(\.sample)).subtracting([sample]).sorted()
            for rate in earlier + [sample] {
                if now >= nextTemplates || rate != announcedSample {
                    (nextTemplates, announcedSample) = (now + Exporter.refresh, rate)
                    messages.append(introduction(now))
                }
                messages += records(flows.filter { $0.sample == rate }, now)
            }
            return messages
        }

        private mutating func records(_ flows: [Flow], _ now: UInt64) -> [[UInt8]] {
            var messages: [[UInt8]] = []
            for template in [Template.ipv4, .ipv6, .other] {
                var set: [UInt8] = []
                var count: UInt32 = 0
                for flow in flows where flow.template == template {
                    var record: [UInt8] = []
                    flow.write(into: &record)
                    if !set.isEmpty, set.count + record.count + 20 > IPFIX.mostBytes {
                        messages.append(message(now, [(template.rawValue, set)], records: count))
                        (set, count) = ([], 0)
                    }
                    set += record
                    count += 1
                }
                if !set.isEmpty { messages.append(message(now, [(template.rawValue, set)], records: count)) }
            }
            return messages
        }

        /// All templates, and both options records.
        private mutating func introduction(_ now: UInt64) -> [UInt8] {
            var sampling: [UInt8] = []
            sampling.append(network: domain)
            // Uniform probabilistic sampling (RFC 5477 section 8.2.1).
            sampling.append(network: UInt16(4))
            sampling.append(network: (1 / Double(max(1, announcedSample))).bitPattern)
            sampling.append(network: announcedSample)
            var naming: [UInt8] = []
            naming.append(network: domain)
            naming.append(variable: name)
            // nfcapd 1.7.1 reads only the first options template of a set.
            return message(
                now,
                [
                    (SetID.templates, [Template.ipv4, .ipv6, .other].flatMap(\.announcement)),
                    (SetID.optionsTemplates, Template.sampling.announcement),
                    (Template.sampling.rawValue, sampling),
                    (SetID.optionsTemplates, Template.domain.announcement),
                    (Template.domain.rawValue, naming),
                ], records: 2)
        }

        private mutating func message(_ now: UInt64, _ sets: [(id: UInt16, bytes: [UInt8])], records: UInt32) -> [UInt8]
        {
            var out: [UInt8] = []
            out.append(network: UInt16(10))
            out.append(network: UInt16(16 + sets.reduce(0) { $0 + 4 + $1.bytes.count }))
            out.append(network: UInt32(truncatingIfNeeded: now))
            out.append(network: sequence)
            out.append(network: domain)
            for set in sets {
                out.append(network: set.id)
                out.append(network: UInt16(4 + set.bytes.count))
                out += set.bytes
            }
            sequence &+= records
            return out
        }
    }
}
