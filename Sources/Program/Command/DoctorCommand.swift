// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Diagnosis
import Doctor
import Founding
import Glibc
import Linux
import Store
import Topology
import Wire

/// `selvage doctor`.
struct DoctorCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor", abstract: "Check host and network prerequisites, and suggest fixes.",
        discussion: """
            Tests TCP and UDP connectivity, tunnels at full MTU, clocks, certificates, disks and kernel modules. Also \
            detects other programs that use Selvage's ports or interfaces.

                selvage doctor    # all nodes of a running cluster; otherwise this host

            Before joining a cluster, pass the join token to test connectivity to the cluster too. This doesn't use up \
            the token. To test the path between two hosts, run --wait-for on a host that has no running node:

                selvage doctor --wait-for 192.0.2.1    # on 192.0.2.2
                selvage doctor 192.0.2.2               # on 192.0.2.1

            Exits with status 1 if a problem is found.
            """)

    @Argument(
        help: ArgumentHelp(
            "A join token, or the addresses of hosts that are running a node or selvage doctor --wait-for.",
            valueName: "token-or-address"))
    var targets: [String] = []
    @Option(
        help: ArgumentHelp(
            "Wait for selvage doctor to connect from this address; may be repeated.", valueName: "address"))
    var waitFor: [String] = []
    @Option(help: "Timeout for --wait-for, in seconds.") var waitSeconds: Int64 = 300
    @Option(help: ArgumentHelp("Also write a support bundle to this file, with secrets redacted.", valueName: "file"))
    var bundle: String?
    @Option(help: "The node's data directory. Default: \(NodeDirectory.standard).") var data: String?
    @OptionGroup(title: "Hosts without a node") var planned: PlannedNode
    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    /// The settings that a host will get, or that those at the named addresses have.
    struct PlannedNode: ParsableArguments {
        @Option(help: "Port for node-to-node traffic. Default: 7420.") var peerPort: Int?
        @Option(help: "Port for the HTTP API.") var apiPort = 7421
        @Option(help: "Tunnel protocol: vxlan or gre.") var tunnel = TunnelZone.Encapsulation.ofNewClusters.rawValue
        @Flag(help: "Test the port for encrypted tunnels instead of the --tunnel protocol.") var encrypt = false
        @Option(help: "MTU of the underlay network.") var mtu = 1500

        var peerPortOrDefault: Int { peerPort ?? 7420 }
        var isGRE: Bool { tunnel == TunnelZone.Encapsulation.gre.rawValue }

        mutating func validate() throws {
            for port in [peerPortOrDefault, apiPort] where !(1...65_535).contains(port) {
                throw ValidationError("\(port) is not a valid port: use 1 to 65535")
            }
            if peerPortOrDefault == apiPort { throw ValidationError("--peer-port and --api-port must differ") }
            if TunnelZone.Encapsulation(rawValue: tunnel) == nil { throw ValidationError("--tunnel: use vxlan or gre") }
            if !(1280...65_535).contains(mtu) { throw ValidationError("--mtu: use 1280 to 65535") }
        }

        func destination(_ address: String, apiPort: Int, peerPort: Int?) -> Destination {
            var destination = Destination(name: address, address: address, peerPort: peerPort, api: (address, apiPort))
            if let family = IPAddress(address)?.family, family == .ipv4 || encrypt {
                destination.tunnels = [TunnelFacts(isGRE: isGRE, remote: address, mtu: mtu)]
                if encrypt { destination.tunnels[0].encrypt(peerPort: peerPort ?? peerPortOrDefault) }
            }
            return destination
        }
    }

    private var token: Founding.Token? { targets.count == 1 ? Founding.Token(targets[0]) : nil }

    mutating func validate() throws {
        if token == nil, targets.contains(where: { $0.hasPrefix("selvage-join") }) {
            throw ValidationError(
                "the token is incomplete, or isn't the only argument: pass the full output of selvage cluster token")
        }
        for text in waitFor + (token == nil ? targets : []) {
            guard let address = IPAddress(text), !address.isUnspecified, !address.isMulticast else {
                throw ValidationError(
                    "\(text) is not a valid host address: use an address such as 192.0.2.1 or 2001:db8::1")
            }
        }
        if max(targets.count, waitFor.count, token?.addresses.count ?? 0) > DoctorLimits.addresses {
            throw ValidationError("specify at most \(DoctorLimits.addresses) addresses")
        }
        if !waitFor.isEmpty, !targets.isEmpty {
            throw ValidationError(
                "--wait-for can't be combined with a token or address argument: repeat it for each host")
        }
        if !isOfThisHost, !(targets + waitFor).isEmpty {
            throw ValidationError("addresses are tested from this host: omit --server and --lab")
        }
        if !(1...86_400).contains(waitSeconds) { throw ValidationError("--wait-seconds: use 1 to 86400") }
    }

    private var isOfThisHost: Bool { (try? client.choice())?.server == nil && client.labName == nil }

    func perform() async throws {
        // A running lab is meant only if nothing points to this host.
        let mayMeanLab = !isOfThisHost || data == nil && targets.isEmpty && waitFor.isEmpty
        let lab = mayMeanLab ? try client.lab() : nil
        var patient: Patient
        if let lab {
            patient = try await Patient(lab)
        } else if try client.choice().server != nil {
            patient = try await Patient(clusterOf: client)
        } else {
            patient = try await thisHost()
        }
        if !waitFor.isEmpty { try await wait(&patient) }
        await visit(&patient)
        let report = DoctorReport(judging: patient.examination)
        let printer = DoctorPrinter(
            report: report, symptoms: patient.symptoms, silent: patient.silentHosts, brevity: output.brevity)
        try output.show(report) { for line in printer.lines { print(line) } }
        if let bundle {
            patient.hasJournal = lab == nil && isOfThisHost && client.socket == nil && data == nil
            try await DoctorBundle(patient, report).write(to: bundle)
            note("wrote \(bundle): it has no secrets, but includes names and addresses. Review it before you share it")
        }
        if !report.isHealthy { throw ExitCode(ExitStatus.failed) }
    }

    /// Examines the cluster if this host's node answers, and otherwise the host.
    private func thisHost() async throws -> Patient {
        let directory = NodeDirectory(data ?? NodeDirectory.standard)
        if access(directory.path, X_OK) != 0, errno == EACCES {
            throw Complaint("\(directory.path): permission denied", remedy: "sudo selvage doctor")
        }
        let isInUse = await Blocking.run(seconds: DoctorLimits.diskSeconds) { directory.isInUse } ?? true
        var absence: Absence.Cause?
        if isInUse || client.socket != nil || data == nil && access(ClientOptions.standardSocket, F_OK) == 0 {
            var own = client
            // Without a socket, a running lab would answer.
            own.socket = client.socket ?? ClientOptions.standardSocket
            do { return try await Patient(clusterOf: own) } catch let error as ClientError {
                let start =
                    data == nil
                    ? "systemctl restart selvage; journalctl -u selvage"
                    : "kill the node if it is hung, then start it: \(ClusterCommand.start(directory.path))"
                        + (client.socket.map { " --socket \($0)" } ?? "")
                absence = .stopped(reason: briefly(error), start: start)
            }
        }
        var patient = isInUse ? await Patient(stopped: directory) : await Patient(new: directory, planned)
        // The socket of a node that was wiped may be left, and a doctor waits in place of a node.
        if let absence, isInUse ? waitFor.isEmpty : client.socket != nil && data == nil {
            patient.examination.absences.append(Absence(patient.name, absence))
        }
        return patient
    }

    private func wait(_ patient: inout Patient) async throws {
        guard let facts = patient.examination.hosts.first, patient.nodes.isEmpty else {
            throw Complaint(
                """
                --wait-for: this host's node is running and is using the ports
                    run --wait-for on the other host, and pass its address here
                """
            )
        }
        var own = facts
        own.paths = []
        let doctor = WaitingDoctor(
            own, for: Set(waitFor.compactMap { IPAddress($0) }), peerPort: planned.peerPortOrDefault,
            apiPort: planned.apiPort)
        patient.examination = try await doctor.wait(seconds: waitSeconds) {
            note(
                "waiting for \(waitSeconds) s. On \(waitFor.joined(separator: ", ")): selvage doctor ADDRESS, with this host's address"
            )
        }
    }

    /// Tries the hosts that the command line names.
    private func visit(_ patient: inout Patient) async {
        guard !targets.isEmpty else { return }
        let token = token
        let destinations =
            token?.addresses.compactMap(splitAddress).map { host, port in
                // A token lacks the peer ports. Only a node with the usual API port is taken to have the usual one.
                planned.destination(host, apiPort: port, peerPort: planned.peerPort ?? (port == 7421 ? 7420 : nil))
            }
            ?? Set(targets.compactMap { IPAddress($0) }).sorted().map {
                planned.destination($0.description, apiPort: planned.apiPort, peerPort: planned.peerPortOrDefault)
            }
        let index = patient.examination.hosts.firstIndex { $0.name == patient.name }
        var visitor = HostFacts(
            name: patient.name, stage: index.map { patient.examination.hosts[$0].stage } ?? .running)
        let listener = ProbeListener()
        let ports = token == nil && patient.nodes.isEmpty ? [planned.peerPortOrDefault, planned.apiPort] : []
        let visits = await Destination.listening(at: ports, hasIPv6: targets.contains { $0.contains(":") }) {
            await destinations.concurrentMap { [visitor] destination in
                await destination.visit(as: visitor, listener) { answer in
                    token.map { token in
                        answer.authorities.contains { bytes(hexadecimal: $0.fingerprint) == token.fingerprint }
                    }
                        ?? true
                }
            }
        }
        visitor.paths = visits.map(\.path)
        patient.examination.hosts += [visitor] + visits.compactMap(\.host)
    }
}
