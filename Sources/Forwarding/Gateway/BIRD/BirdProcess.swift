// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux

/// BIRD's program, and a running process of it.
struct BirdProcess {
    let pid: Int32
    private let watch: ProcessWatch

    /// Path of the program; `nil` if it isn't installed.
    static var program: String? { SystemProgram.path("bird") }

    /// Checks a configuration file. Returns BIRD's first error message, with file and line, or `nil` if the file is valid.
    ///
    /// - Parameter output: file for BIRD's output.
    static func check(_ file: String, output: String) -> String? {
        guard let program else { return missing }
        do {
            let (status, words) = try ShortProgram.run(program, ["bird", "-p", "-c", file], output: output)
            if status == 0 { return nil }
            // Warnings come first, and the error ends the check.
            return words.split(separator: "\n").last.map(String.init)
                ?? "the daemon rejected it without giving a reason"
        } catch { return "\(error)" }
    }

    static let missing = "bird is not installed: install the package bird2 or bird"

    /// Starts BIRD in a namespace, or in the host's.
    ///
    /// - Parameters:
    ///   - isRecovering: whether it takes over the routes that an earlier daemon left in the kernel.
    ///   - log: receives its output.
    ///   - shutdownRelay: graceful end if this process is killed; `nil`: BIRD is killed at once.
    static func start(
        _ configuration: String, socket: String, in namespace: NetworkNamespace?, isRecovering: Bool, log: Int32,
        shutdownRelay: GracefulShutdownRelay?
    ) throws -> BirdProcess {
        guard let program else { throw GatewayError(missing) }
        unlink(socket)
        let pid = try Spawn(
            program: program,
            arguments: ["bird", "-f", "-c", configuration, "-s", socket] + (isRecovering ? ["-R"] : []),
            namespaces: namespace.map { [$0.descriptor.number] } ?? [], output: log, error: log,
            diesWithParent: shutdownRelay == nil, niceness: routingNiceness
        )
        .start()
        do { return BirdProcess(pid: pid, watch: try ProcessWatch([pid], shutdownRelay: shutdownRelay)) } catch {
            killChild(pid)
            throw error
        }
    }

    /// Checks whether BIRD ended by itself. Returns its exit status once.
    func end() -> Int32? {
        var status: Int32 = 0
        if cl_wait(pid, 1, &status) == 0 { return nil }
        watch.end()
        return status
    }

    /// Ends BIRD without a notification to its peers, which then expect a graceful restart.
    func kill() {
        watch.end()
        killChild(pid)
    }

    /// Ends BIRD gracefully, or kills it after a second.
    func stop() {
        watch.end()
        Glibc.kill(pid, SIGTERM)
        var status: Int32 = 0
        for _ in 0..<100 {
            if cl_wait(pid, 1, &status) != 0 { return }
            usleep(10_000)
        }
        killChild(pid)
    }
}
