// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Netlink
import Topology
import Wire

/// Files, process and addresses of the host's routing daemon. The process is detached from the node, and is found by its process ID and
/// command.
struct UnderlayProcess: Sendable {
    /// Path prefix of its files.
    let files: String

    var bird: BirdFiles { BirdFiles(files) }
    var control: BirdControl { BirdControl(path: bird.socket) }
    private var numberFile: String { files + ".pid" }
    private var addressFile: String { files + ".addresses" }

    /// - Parameter directory: created if missing.
    init(_ directory: String) throws {
        try makeDirectory(directory)
        // BIRD changes its working directory, so the path must be absolute.
        files = try realPath(directory) + "/bird"
    }

    // MARK: - The process

    /// Process ID of the running daemon. Another process may have got the recorded ID, so its command is checked.
    private var pid: Int32? {
        guard let text = Files.text(of: numberFile), let pid = Int32(text), pid > 0, isOurs(RunningProcess(pid)) else {
            return nil
        }
        return pid
    }

    private func isOurs(_ process: RunningProcess) -> Bool {
        process.name == "bird" && Self.isDaemon(process.command) && process.command.contains(bird.configuration)
    }

    /// Whether a command runs a daemon, instead of only checking a configuration.
    private static func isDaemon(_ command: [String]) -> Bool {
        !command.contains("-p") && !command.contains("--version") && !command.contains("--help")
    }

    var runs: Bool { pid != nil }

    /// Descriptor that becomes readable when the daemon ends; `nil` if the daemon doesn't run, or the kernel provides none.
    var process: Descriptor? {
        guard let pid, case let number = cl_process(pid), number >= 0 else { return nil }
        return Descriptor(number)
    }

    /// Time that the start may take on a busy host, hundredths of a second.
    private static let patience = 500

    /// Starts the daemon, detached from this process.
    ///
    /// - Parameter isRecovering: whether the kernel may have routes of an earlier daemon.
    func start(isRecovering: Bool) throws {
        guard let program = BirdProcess.program else { throw GatewayError(BirdProcess.missing) }
        let birds = Self.birds
        // The daemon runs, only its process ID file was lost.
        if let ours = birds.first(where: isOurs) { return try Files.write("\(ours.pid)", to: numberFile) }
        if let other = birds.first {
            throw GatewayError(
                "another BIRD runs on this host, process \(other.pid), and each would remove the other's routes: "
                    + "stop it, for example with systemctl disable --now bird")
        }
        for file in [bird.socket, numberFile] { unlink(file) }
        let (status, words) = try ShortProgram.run(
            program,
            ["bird", "-c", bird.configuration, "-s", bird.socket, "-P", numberFile] + (isRecovering ? ["-R"] : []),
            output: bird.checkOutput, niceness: routingNiceness)
        if status != 0 { throw GatewayError("the host's routing daemon failed to start: \(words)") }
        // The daemon writes its process ID only after the process that started it has ended.
        for _ in 0..<Self.patience {
            if runs, access(bird.socket, F_OK) == 0 { return }
            usleep(10_000)
        }
        throw GatewayError("the host's routing daemon exited at startup: see \(files).log")
    }

    /// All BIRD daemons in this network namespace.
    private static var birds: [RunningProcess] {
        RunningProcess.all.filter { $0.name == "bird" && isDaemon($0.command) && $0.shares("net") }
    }

    /// Ends the daemon and removes its routes from the kernel.
    func end() {
        // A daemon that crashed left its routes. A new one that isn't recovering removes them.
        if !runs, access(bird.configuration, F_OK) == 0 { try? start(isRecovering: false) }
        if let pid {
            if let text = Files.text(of: bird.configuration, limit: 1 << 24) {
                try? Files.write(text.replacing("persist yes;", with: "persist no;"), to: bird.configuration)
                _ = try? control.configure()
            }
            kill(pid, SIGTERM)
            for turn in 0..<300 where runs {
                if turn == 200 { kill(pid, SIGKILL) }
                usleep(10_000)
            }
        }
        try? removeAddresses(except: [])
        bird.remove()
        for file in [".pid", ".log", ".log.old", ".addresses"] { unlink(files + file) }
        rmdir(String(files.dropLast("/bird".count)))
    }

    // MARK: - Addresses

    /// Finds the network card for each peer: one with an address in the peer's network.
    ///
    /// - Parameter known: the last result. Its choice is kept while it is valid, even if a card has other addresses.
    static func cards(
        _ peers: [BGPPeer], known: [IPAddress: BirdPeers.LocalEnd]
    ) throws -> [IPAddress: BirdPeers.LocalEnd] {
        let addresses = try RouteNetlink().addresses(of: LinkCache.links())
        var found: [IPAddress: BirdPeers.LocalEnd] = [:]
        for peer in peers {
            let near = addresses.filter { $0.network.contains(peer.address) && $0.own != peer.address }
            func rank(_ address: RouteNetlink.Address) -> (Int, Int, Int) {
                let isKnown = known[peer.address] == BirdPeers.LocalEnd(address: address.own, interface: address.link)
                return (isKnown ? 0 : 1, address.isSteady ? 0 : 1, -address.network.length)
            }
            let best = near.min { rank($0) == rank($1) ? $0.own < $1.own : rank($0) < rank($1) }
            guard let best else { continue }
            found[peer.address] = BirdPeers.LocalEnd(address: best.own, interface: best.link)
        }
        return found
    }

    /// Addresses that were added to the host for the daemon.
    private var addedAddresses: Set<IPAddress> {
        Set(
            (Files.text(of: addressFile, limit: 1 << 16) ?? "").split(separator: " ").compactMap {
                IPAddress(String($0))
            })
    }

    private func note(_ addresses: Set<IPAddress>) throws {
        guard addresses != addedAddresses else { return }
        try Files.write(addresses.sorted().map(\.description).joined(separator: " "), to: addressFile)
    }

    /// Adds the host's addresses to the loopback interface. Addresses that the host already had are the operator's, and stay when the
    /// daemon goes.
    func addAddresses(_ wanted: [IPAddress]) throws {
        let route = try RouteNetlink()
        try route.setUp("lo")
        let there = Set(try route.addresses().map(\.own))
        let ours = addedAddresses
        try note(ours.union(wanted.filter { !there.contains($0) }))
        for address in wanted where !there.contains(address) {
            if address.family == .ipv6, !kernelHasIPv6 { continue }
            try route.addAddress(InterfaceAddress(address, length: address.family.width), to: "lo")
        }
    }

    /// Removes addresses that ``addAddresses(_:)`` added and that aren't needed now.
    func removeAddresses(except wanted: [IPAddress]) throws {
        let route = try RouteNetlink()
        for address in addedAddresses.subtracting(wanted) {
            try? route.removeAddress(InterfaceAddress(address, length: address.family.width), from: "lo")
        }
        // An address that couldn't be removed stays in the notes for the next try, or it would pass for the operator's.
        let left = try route.addresses().filter { $0.link == "lo" }.map(\.own)
        try note(addedAddresses.intersection(wanted + left))
    }
}
