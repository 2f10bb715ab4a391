// SPDX-License-Identifier: Apache-2.0
import Foundation
import Log
import TestSupport
import Testing
import Wire

struct LogOutputTests {
    @Test func `a text line has time, level, component, message and sorted fields`() {
        let log = CapturedLog()
        log.logger("raft").warning(
            "no quorum\n    start a voter", metadata: ["peer": "n2", "cause": "a b=c", "empty": ""])
        #expect(log.lines == [#"T warning raft: no quorum; start a voter cause="a b=c" empty="" peer=n2"#])
    }

    @Test func `the journal's priority comes from the level, not from the text`() {
        let log = CapturedLog(isJournal: true)
        log.logger().info("error: none")
        log.logger().error("failed")
        #expect(log.lines == ["<6>info test: error: none", "<3>error test: failed"])
    }

    @Test func `a new level applies to existing loggers`() {
        let log = CapturedLog()
        let logger = log.logger()
        logger.debug("first")
        log.output.level = .debug
        logger.debug("second")
        log.output.level = .error
        logger.warning("third")
        #expect(log.lines == ["T debug test: second"])
    }

    @Test func `rule records keep their JSON at every level, in both formats`() {
        let logs = [CapturedLog(), CapturedLog(format: .json)]
        for log in logs {
            log.output.level = .error
            log.output.writeRecord(component: "rules", message: "m", fields: ["time": "then", "port": "a/b/c"])
        }
        #expect(logs[0].lines == [#"{"port":"a/b/c","time":"then"}"#])
        #expect(logs[1].lines == [#"{"time":"then","level":"info","component":"rules","message":"m","port":"a/b/c"}"#])
    }

    @Test func `quoted values keep their escapes`() {
        let log = CapturedLog()
        log.logger().info("m", metadata: ["v": "\"\\\n\r\t\u{7f}\u{9b}\u{202e}ü"])
        let escapes = ["000d", "0009", "007f", "009b", "202e"].map { "\\u" + $0 }.joined()
        #expect(log.lines == [#"T info test: m v="\"\\\n"# + escapes + "ü\""])
    }

    @Test func `no text puts a control character into a line, and JSON keeps the text`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        let alphabet = Array("a =\"\\\n\r\t\0\u{1b}\u{7f}\u{9b}\u{2028}\u{202e}\u{301}ü😀".unicodeScalars)
        for _ in 0..<500 {
            let scalars = (0..<12).compactMap { _ in alphabet.randomElement(using: &random) }
            let text = String(String.UnicodeScalarView(scalars))
            let logs = [CapturedLog(), CapturedLog(format: .json)]
            for log in logs {
                log.logger().info("\(text)", metadata: ["tenant": "\(text)", "level": "forged"])
                try #require(log.lines.joined().unicodeScalars.allSatisfy { !$0.isDisplayControl })
            }
            let fields = try JSONDecoder().decode([String: String].self, from: Data(logs[1].lines.joined().utf8))
            try #require(
                fields == ["time": "T", "level": "info", "component": "test", "message": text, "tenant": text])
        }
    }
}
