// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// The swift-log backend. Its loggers share one level, which can change while they are in use.
package final class LogOutput: Sendable {
    private struct Destination {
        let format: LogFormat
        let isJournal: Bool
        let now: @Sendable () -> String
        let write: @Sendable (String) -> Void
    }

    private let destination = Mutex<Destination?>(nil)
    private let currentLevel = Mutex(LogLevel.info)

    package init() {}

    /// - Parameters:
    ///   - isJournal: whether journald reads the lines. It needs a priority prefix, and adds its own timestamps.
    ///   - now: the time in RFC 3339 format.
    ///   - write: gets one line without its terminator, on the thread that logs.
    package func configure(
        format: LogFormat, isJournal: Bool = false, now: @escaping @Sendable () -> String,
        write: @escaping @Sendable (String) -> Void
    ) {
        destination.withLock { $0 = Destination(format: format, isJournal: isJournal, now: now, write: write) }
    }

    package var level: LogLevel {
        get { currentLevel.withLock { $0 } }
        set { currentLevel.withLock { $0 = newValue } }
    }

    package func logger(_ component: String) -> Logger {
        Logger(label: component) { Handler(output: self, component: $0) }
    }

    /// Writes a JSON object whatever the level and format are, for records that users have asked for and programs parse.
    package func writeRecord(component: String, message: String, fields: [String: String]) {
        guard let destination = destination.withLock({ $0 }) else { return }
        let entry = LogEntry(level: .info, component: component, message: message, fields: fields)
        let line =
            destination.format == .json ? entry.json(time: fields["time"] ?? destination.now()) : entry.fieldsJSON
        destination.write(destination.isJournal ? entry.journalPrefix + line : line)
    }

    private func write(_ entry: LogEntry) {
        guard let destination = destination.withLock({ $0 }) else { return }
        let line =
            switch destination.format {
            case .json: entry.json(time: destination.now())
            case .text: destination.isJournal ? entry.text : "\(destination.now()) \(entry.text)"
            }
        destination.write(destination.isJournal ? entry.journalPrefix + line : line)
    }

    private struct Handler: LogHandler {
        let output: LogOutput
        let component: String
        var metadata: Logger.Metadata = [:]
        var levelOverride: Logger.Level?

        var logLevel: Logger.Level {
            get { levelOverride ?? output.level.threshold }
            set { levelOverride = newValue }
        }

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            var fields = metadata.merging(event.metadata ?? [:]) { $1 }.mapValues(\.description)
            if let error = event.error { fields["error"] = "\(error)" }
            output.write(
                LogEntry(level: event.level, component: component, message: event.message.description, fields: fields))
        }
    }
}
