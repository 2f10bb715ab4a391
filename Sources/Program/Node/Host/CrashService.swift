// SPDX-License-Identifier: Apache-2.0
import Answers
import Controllers
import Linux
import Store

/// Tells operators about a recent crash, which a quick restart would otherwise hide.
struct CrashService: NodeService {
    /// As of this node's start.
    let record: CrashRecord
    private let file: String
    private let alarms: AlarmBoard
    private let fileThread: SerialThread

    private static let alarmSeconds: Int64 = 24 * 3600

    init(file: String, alarms: AlarmBoard, fileThread: SerialThread) {
        record = CrashRecord(file: file)
        self.file = file
        self.alarms = alarms
        self.fileThread = fileThread
    }

    var controllers: [Controller] {
        guard record.count > 0 else { return [] }
        return [
            Controller("crashes", every: .seconds(2), thread: fileThread) { pass in
                let alarm = Self.alarm(for: CrashRecord(file: file), file: file, now: wallSeconds())
                alarms.set(.crash, alarm)
                if alarm == nil { pass.period = nil }
            }
        ]
    }

    static func alarm(for record: CrashRecord, file: String, now: Int64) -> Alarm? {
        guard record.count > 0, now - record.lastTime < alarmSeconds else { return nil }
        let times = record.count == 1 ? "once, at" : "\(record.count) times, last at"
        return Alarm(
            .crash, "the node has crashed \(times) \(rfc3339(record.lastTime))",
            remedy:
                "report the log line \"the node crashed\" as a bug; this alarm clears after a day, or with rm \(file)")
    }
}
