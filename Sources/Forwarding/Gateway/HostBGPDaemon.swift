// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Netlink
import Topology
import Wire

/// BIRD in the host's own network namespace, which announces the addresses of VIPs. It imports nothing and has no kernel protocol,
/// so it can't change the host's routes. A ``BirdKeeper`` lets its sessions survive a restart of the node.
package final class HostBGPDaemon: Sendable {
    private struct Orders: Equatable {
        var settings: HostBGP
        var addresses: Set<IPAddress>
        var keepsRoutes = true
    }

    private struct Run {
        var process: BirdKeeper?
        var supervisor = DaemonSupervisor(pauseMilliseconds: 100...10_000)
        var configured: Orders?
        var ends: [IPAddress: BirdPeers.LocalEnd] = [:]
        var announced: [Prefix] = []
    }

    /// Its name in reports, in place of an uplink's port.
    package static let name = "vips"
    /// The time that peers keep the routes of a node that has ended.
    private static let restartSeconds = 15

    private let host: String
    private let files: String
    private let thread: DaemonThread<Orders>

    package init(_ settings: HostBGP, announcing addresses: Set<IPAddress>, host: String, directory: String) throws {
        try makeDirectory(directory)
        (self.host, files) = (host, "\(try realPath(directory))/\(Self.name)")
        thread = try DaemonThread(Orders(settings: settings, addresses: addresses)) {
            Log.gateway.debug("hostBgp: \($0)")
        }
        let log = try DaemonLog(files: files)
        try thread.start("sel-host-bgp") { [self] _ in serve(log) }
    }

    /// Keeps the daemon of an earlier run alive while a starting node finds out whether it needs one.
    package static func holdEarlier(directory: String) -> Descriptor? {
        BirdKeeper.hold("\(directory)/\(name)", creating: false)
    }

    package func set(_ settings: HostBGP, announcing addresses: Set<IPAddress>) {
        thread.order { ($0.settings, $0.addresses) = (settings, addresses) }
    }

    package func close(keepingRoutes: Bool) {
        thread.order { $0.keepsRoutes = keepingRoutes }
        thread.close()
    }

    /// The reason why the daemon doesn't run as ordered, or a session that is down. Doesn't block.
    package var problem: String? { thread.problem }

    /// Queries the daemon.
    package func status() -> DaemonStatus {
        let all = thread.orders.settings.peers
        let ends = try? Self.localEnds(all, known: [:])
        let peers = all.filter { ends?[$0.address] != nil }
        return thread.status(of: peers) { try BirdControl(path: BirdFiles(files).socket).peers(peers) }
    }

    /// Leaves out the peers in other networks, such as the switches of other racks.
    private static func localEnds(_ peers: [BGPPeer], known: [IPAddress: BirdPeers.LocalEnd]) throws -> [IPAddress:
        BirdPeers.LocalEnd]
    {
        var ends = try UnderlayProcess.cards(peers, known: known)
        for peer in peers where peer.isFar && ends[peer.address] == nil {
            ends[peer.address] = (try? RouteNetlink().source(toward: peer.address)).map {
                .init(address: $0, interface: "")
            }
        }
        return ends
    }

    private func serve(_ log: DaemonLog) {
        let hold = BirdKeeper.hold(files, creating: true)
        defer { withExtendedLifetime(hold) {} }
        var run = Run(process: BirdKeeper(running: files))
        if run.process == nil {
            EarlierDaemons.awaitEnd([files])
        } else {
            run.supervisor.started(now: monotonicNanoseconds())
        }
        while !thread.isClosed {
            var problem: String?
            do { try step(&run, log) } catch is DaemonBusy {} catch { problem = "\(error)" }
            thread.publish(
                DaemonStatus(
                    isRunning: run.process != nil, failures: run.supervisor.failures,
                    problem: problem ?? run.supervisor.startFailure, announced: run.announced))
            log.trim()
            thread.waker.wait(until: monotonicNanoseconds() + 1_000_000_000)
        }
        if thread.orders.keepsRoutes { return }
        run.process?.stop()
        BirdFiles(files).remove()
    }

    private func step(_ run: inout Run, _ log: DaemonLog) throws {
        let (orders, bird, now) = (thread.orders, BirdFiles(files), monotonicNanoseconds())
        if run.process?.isRunning == false {
            Log.gateway.warning("the routing daemon for VIPs exited: restarting it")
            run.process = nil
            run.supervisor.ended(now: now)
        }
        let ends = try Self.localEnds(orders.settings.peers, known: run.ends)
        if orders != run.configured || ends != run.ends {
            run.configured = nil
            let prefixes = orders.addresses.sorted().map { Prefix($0) }
            _ = try bird.write(nil) { _ in configuration(orders.settings, prefixes, ends) }
            if run.process != nil, let refusal = try BirdControl(path: bird.socket).configure() {
                throw GatewayError(refusal)
            }
            (run.configured, run.ends, run.announced) = (orders, ends, prefixes)
        }
        if run.process == nil, run.supervisor.mayStart(now: now) {
            do {
                run.process = try BirdKeeper(starting: files, log: log.descriptor.number)
                run.supervisor.started(now: now)
            } catch { run.supervisor.failedToStart("\(error)", now: now) }
        }
        if ends.isEmpty { throw GatewayError("no BGP peer is directly connected: add one, or set multihop on a peer") }
        // Sessions get a few seconds to come up.
        if run.supervisor.isWell(now: now), let peer = status().peers.first(where: { $0.state != "established" }) {
            throw GatewayError("the session with \(peer.address) is down")
        }
    }

    private func configuration(_ settings: HostBGP, _ prefixes: [Prefix], _ ends: [IPAddress: BirdPeers.LocalEnd])
        -> String
    {
        let routes = Transit.families.flatMap { family in
            BirdText.routes("vips", family, prefixes.filter { $0.family == family }.map { "\($0) blackhole" })
        }
        let sessions = BirdPeers(
            peers: settings.peers, system: settings.system, announced: "source = RTS_STATIC",
            localEnd: { ends[$0.address] },
            singlePeerFamilies: [], isAmongOthers: true, imports: false, restartSeconds: Self.restartSeconds)
        let identifier =
            ends.values.compactMap { $0.address?.v4 }.min()
            ?? IPv4Address(bits: UInt32(truncatingIfNeeded: stableHash(host)) | 1)
        return BirdText.file(
            for: "the host's VIPs", log: "stderr", identifier: identifier, routes + sessions.lines, snippet: nil)
    }
}
