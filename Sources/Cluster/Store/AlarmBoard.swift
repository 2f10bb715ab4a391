// SPDX-License-Identifier: Apache-2.0
import Log
import Synchronization
import Wire

/// The current alarms of a node. Any thread may use it, and it never waits for a disk or another node.
package final class AlarmBoard: Sendable {
    /// Alarms of one kind, at most, unless more tenants have one. More would bury the others.
    package static let mostOfKind = 64

    /// By kind and subject.
    private let alarms = Mutex<[Alarm.Kind: [String: Alarm]]>([:])
    private let log: Logger

    /// - Parameter log: receives a line when an alarm begins, ends, or changes in more than its figures.
    package init(log: Logger = Log.alarm) { self.log = log }

    /// In the order of kinds, then of subjects.
    package var all: [Alarm] {
        let current = alarms.withLock { $0 }
        return Alarm.Kind.allCases.flatMap { kind in (current[kind] ?? [:]).values.sorted { $0.subject < $1.subject } }
    }

    package func first(_ kind: Alarm.Kind) -> Alarm? {
        alarms.withLock { $0[kind]?.values.min { $0.subject < $1.subject } }
    }

    package func isRaised(_ kind: Alarm.Kind) -> Bool { first(kind) != nil }

    /// Adds an alarm, or replaces the one of its kind and subject.
    package func raise(_ alarm: Alarm) { change(alarm.kind) { $0[alarm.subject] = alarm } }

    package func clear(_ kind: Alarm.Kind, about subject: String = "") { change(kind) { $0[subject] = nil } }

    /// Replaces all alarms of a kind. Of those with one subject, the first counts the others.
    package func set(_ kind: Alarm.Kind, _ current: [Alarm]) {
        assert(current.allSatisfy { $0.kind == kind })
        let bySubject = Dictionary(grouping: current, by: \.subject).mapValues { alike in
            var alarm = alike[0]
            let others = Set(alike.map(\.cause)).count - 1
            if others > 0 { alarm.cause += " (and \(others) more)" }
            return alarm
        }
        change(kind) { $0 = bySubject }
    }

    /// Replaces all alarms of a kind by one or none.
    package func set(_ kind: Alarm.Kind, _ alarm: Alarm?) { set(kind, alarm.map { [$0] } ?? []) }

    private func change(_ kind: Alarm.Kind, _ edit: (inout [String: Alarm]) -> Void) {
        let (old, new) = alarms.withLock { alarms in
            let old = alarms[kind] ?? [:]
            var new = old
            edit(&new)
            if new.count > Self.mostOfKind {
                new = Dictionary(uniqueKeysWithValues: Self.kept(of: new.values).map { ($0.subject, $0) })
            }
            alarms[kind] = new
            return (old, new)
        }
        guard old != new else { return }
        for subject in Set(old.keys).union(new.keys).sorted() {
            var fields: Logger.Metadata = ["kind": "\(kind.rawValue)"]
            if !subject.isEmpty { fields["subject"] = "\(subject)" }
            if let alarm = new[subject] {
                if Self.words(of: alarm) == old[subject].map(Self.words) { continue }
                log.log(level: kind.isClusterAlarm ? .error : .warning, "\(alarm.text)", metadata: fields)
            } else if let alarm = old[subject] {
                log.info("cleared: \(alarm.cause)", metadata: fields)
            }
        }
    }

    /// The text without counts and times, which change with every check. Names and addresses keep their digits.
    private static func words(of alarm: Alarm) -> [Substring] {
        alarm.text.split(whereSeparator: " (),;".contains).filter { word in
            word.first?.isNumber != true || IPAddress(String(word.last == ":" ? word.dropLast() : word)) != nil
        }
    }
}
