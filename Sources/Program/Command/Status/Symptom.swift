// SPDX-License-Identifier: Apache-2.0
import Answers
import Store

/// One thing that a node reports as wrong.
struct Symptom {
    /// Symptoms with equal keys are shown as one problem.
    enum Key: Hashable {
        case alarm(kind: String, subject: String)
        /// An alarm about the path to or from a host.
        case path(kind: String, host: String)
        case unboundPorts
        case portWarnings
        /// A report without any fields.
        case text(String)
    }

    var key: Key
    /// The hosts that report it.
    var hosts: [String]
    var cause: String
    var remedy: String?
    /// Hosts whose failure would explain it.
    var downHosts: [String] = []

    /// Alarms whose subject is the host at the other end.
    private static let pathKinds = [Alarm.Kind.tunnels, .keys, .datagrams].map(\.rawValue)

    static func all(in status: StatusAnswer) -> [Symptom] {
        let hosts = [status.host]
        var found = status.alarms.map { alarm in
            let isOfPath = pathKinds.contains(alarm.kind) && !alarm.subject.isEmpty
            return Symptom(
                key: isOfPath
                    ? .path(kind: alarm.kind, host: alarm.subject) : .alarm(kind: alarm.kind, subject: alarm.subject),
                hosts: hosts, cause: alarm.cause, remedy: alarm.remedy,
                downHosts: isOfPath ? [alarm.subject] : alarm.downHosts ?? [])
        }
        let warnings = Set(status.ports.compactMap { port in port.warning.map { "\(port.port): \($0)" } })
        found += status.problemsWithoutAlarm.map {
            Symptom(key: warnings.contains($0) ? .portWarnings : .text($0), hosts: hosts, cause: $0)
        }
        let leaderless = Key.alarm(kind: Alarm.Kind.leader.rawValue, subject: "")
        if let seconds = status.staleSeconds, !found.contains(where: { $0.key == leaderless }) {
            found.append(
                Symptom(
                    key: leaderless, hosts: hosts, cause: "it has had no leader for \(Int(seconds)) s",
                    remedy: "start or reconnect a majority of the voters: selvage cluster list"))
        }
        return found
            + status.ports.filter { !$0.isBound }.map {
                Symptom(
                    key: .unboundPorts, hosts: hosts,
                    cause: "\($0.port) is not bound: \($0.problem ?? "?")",
                    remedy: "start its workload, or: selvage unbind \($0.port)")
            }
    }
}

extension Symptom {
    init(host: String, _ text: String) { self.init(key: .text(text), hosts: [host], cause: text) }

    func text(_ brevity: Brevity) -> String {
        [brevity.list(hosts), cause, remedy].compactMap(\.self).joined(separator: ": ")
    }
}

/// The symptoms of a whole cluster, grouped by cause.
struct Triage {
    /// Groups that the silent hosts explain.
    let effects: [[Symptom]]
    let problems: [[Symptom]]

    init(_ symptoms: [Symptom], silent: [String] = []) {
        let silent = Set(silent)
        func isExplained(_ symptom: Symptom) -> Bool {
            !symptom.downHosts.isEmpty && silent.isSuperset(of: symptom.downHosts)
        }
        effects = Self.grouped(symptoms.filter(isExplained))
        problems = Self.grouped(Self.blamingCommonEnds(symptoms.filter { !isExplained($0) }))
    }

    /// A host behind a closed firewall reports all its peers, and they all report that host. So a path is filed under the end
    /// that has more broken paths.
    private static func blamingCommonEnds(_ symptoms: [Symptom]) -> [Symptom] {
        func ends(_ symptom: Symptom) -> [Symptom.Key] {
            guard case .path(let kind, let peer) = symptom.key else { return [] }
            return (symptom.hosts + [peer]).sorted().map { .path(kind: kind, host: $0) }
        }
        let counts = Dictionary(symptoms.flatMap(ends).map { ($0, 1) }, uniquingKeysWith: +)
        return symptoms.map { symptom in
            var symptom = symptom
            symptom.key = ends(symptom).max { counts[$0, default: 0] < counts[$1, default: 0] } ?? symptom.key
            return symptom
        }
    }

    /// Within a group, identical reports of several hosts become one.
    private static func grouped(_ symptoms: [Symptom]) -> [[Symptom]] {
        symptoms.groups(by: \.key).map { group in
            group.groups { [$0.cause, $0.remedy] }.map { same in
                var merged = same[0]
                merged.hosts = same.flatMap(\.hosts).sorted()
                return merged
            }
        }
    }
}

extension Array {
    /// Groups in the order of their first elements.
    func groups<Key: Hashable>(by key: (Element) -> Key) -> [[Element]] {
        var groups = Dictionary(grouping: self, by: key)
        return compactMap { groups.removeValue(forKey: key($0)) }
    }
}
