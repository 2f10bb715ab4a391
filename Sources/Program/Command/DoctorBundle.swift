// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Diagnosis
import Doctor
import Fields
import FoundationEssentials
import Founding
import Glibc
import HostStack
import Linux
import Manifest
import Store
import Wire

/// The file of `selvage doctor --bundle`: one text, so that users can read what they send.
///
/// No file of a node's directory goes into it, and all of it passes a ``Redaction``.
struct DoctorBundle {
    private typealias Section = (title: String, text: String)

    private let patient: Patient
    private let report: DoctorReport

    /// The questions to each node. Flows and connections are left out: they tell who talks to whom.
    private static let questions = ["status", "tunnels", "datapath", "uplinks", "replication"]
    /// Bytes that are read from the end of a log.
    private static let logBytes = 1 << 20

    init(_ patient: Patient, _ report: DoctorReport) {
        self.patient = patient
        self.report = report
    }

    func write(to file: String) async throws {
        var redaction = Redaction()
        let topology: String
        do {
            let manifest = try YAMLReader.parse(try await exported(), file: "export", isBounded: false)
            topology = redaction.hide(inManifest: manifest).yamlLines.joined(separator: "\n")
        } catch is ManifestError {
            // The parser's message would quote the manifest.
            topology = "not available: the export can't be read"
        } catch { topology = "not available: \(briefly(error))" }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        var sections: [Section] = [
            ("versions", Self.versions),
            ("findings", DoctorPrinter(report: report, brevity: .unlimited).lines.joined(separator: "\n")),
            ("measurements", String(decoding: try encoder.encode(patient.examination.hosts), as: UTF8.self)),
        ]
        sections += await answers()
        sections.append(("topology", topology))
        sections += await logs()
        let text = sections.map { "==== \($0.title) ====\n\(redaction.hide(in: $0.text))\n" }.joined(separator: "\n")
            .split(separator: "\n", omittingEmptySubsequences: false).map { String($0).escapingControlCharacters }
            .joined(separator: "\n")
        // Not by renaming another file, because the name may be that of a pipe or a device.
        let number = open(file, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        if number < 0 { throw SystemError(errno, "write \(file)") }
        defer { close(number) }
        try writeAll(text.utf8, to: number, name: file)
    }

    private static var versions: String {
        let system = (Files.text(of: "/etc/os-release") ?? "").split(separator: "\n").filter {
            $0.hasPrefix("PRETTY_NAME")
        }
        let lines = ["selvage \(Founding.version)", Files.text(of: "/proc/version") ?? "", rfc3339(wallSeconds())]
        return (lines + system.map(String.init)).joined(separator: "\n")
    }

    /// The topology as a manifest, with its secrets.
    private func exported() async throws -> String {
        if let stored = patient.storedTopology { return ManifestWriter.write(stored, includesManaged: true) }
        guard let node = patient.nodes.first else { throw Complaint("no node answers") }
        let body = try await Self.get("/v1/export", [("stale", "true"), ("managed", "true")], of: node)
        return String(decoding: body, as: UTF8.self)
    }

    private static func get(_ path: String, _ query: [(String, String)], of node: Patient.Node) async throws -> [UInt8]
    {
        let result = await within(seconds: Patient.querySeconds) { () -> Result<[UInt8], any Error> in
            do { return .success(try await node.client.call("GET", path, query: query).body) } catch {
                return .failure(error)
            }
        }
        guard let result else { throw Complaint("\(node.name) didn't respond in time") }
        return try result.get()
    }

    /// The cluster's status, which has the version of each node, and each node's answers.
    private func answers() async -> [Section] {
        var requests = patient.nodes.prefix(1).map { (title: "cluster", path: "/v1/cluster", node: $0) }
        for node in patient.nodes {
            requests += Self.questions.map { ("\($0) of \(node.name)", "/v1/node/\($0)", node) }
        }
        return await requests.concurrentMap { title, path, node in
            do {
                let query = path == "/v1/cluster" ? [] : node.host.map { [("host", $0)] } ?? []
                return (
                    title, try Value(json: try await Self.get(path, query, of: node)).yamlLines.joined(separator: "\n")
                )
            } catch { return (title, "not available: \(briefly(error))") }
        }
    }

    // MARK: - Logs

    private func logs() async -> [Section] {
        var sections: [Section] = []
        for (host, file) in patient.logFiles.sorted(by: { $0.key < $1.key }) {
            sections.append(("log of \(host)", await Self.read { try Self.end(of: file) }))
        }
        if patient.hasJournal { sections.append(("log of \(patient.name)", await Self.read { try Self.journal() })) }
        return sections
    }

    private static func read(_ body: @escaping @Sendable () throws -> [UInt8]) async -> String {
        let text = await Blocking.run(seconds: Patient.querySeconds + 1) {
            do {
                let lines = try body().split(separator: UInt8(ascii: "\n")).suffix(DoctorLimits.logLines)
                return lines.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "\n")
            } catch { return "not available: \(briefly(error))" }
        }
        return text ?? "not available: the read timed out"
    }

    private static func end(of file: String) throws -> [UInt8] {
        let start = max(Files.size(file), UInt64(logBytes)) - UInt64(logBytes)
        let number = open(file, O_RDONLY | O_CLOEXEC)
        if number < 0 { throw SystemError(errno, "read \(file)") }
        defer { close(number) }
        var bytes = [UInt8](repeating: 0, count: logBytes)
        let count = pread(number, &bytes, logBytes, off_t(start))
        if count < 0 { throw SystemError(errno, "read \(file)") }
        bytes.removeLast(logBytes - count)
        // A part of a line might have a part of a secret, which nothing would recognize.
        return start == 0 ? bytes : Array(bytes.drop { $0 != UInt8(ascii: "\n") })
    }

    private static func journal() throws -> [UInt8] {
        if SystemProgram.path("journalctl") == nil { throw Complaint("this host has no journalctl") }
        let deadline = ContinuousClock.now + .seconds(Patient.querySeconds)
        let arguments = ["--unit=selvage", "--lines=\(DoctorLimits.logLines)", "--output=short-iso", "--no-pager"]
        return Array(try HostTool { _ in ContinuousClock.now < deadline }.run(["journalctl"] + arguments).utf8)
    }
}
