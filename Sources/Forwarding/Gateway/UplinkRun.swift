// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Netlink
import Topology
import Wire

/// State and steps of an uplink daemon's thread. It makes a namespace and runs the daemon there. A daemon that keeps failing gets a new
/// namespace.
///
/// Neighbors send a new daemon their current routes, but not those withdrawn while no daemon ran. So routes of an earlier daemon are
/// reported as stale, and hosts use them only without an alternative. After ten seconds those not learned again are withdrawn.
struct UplinkRun {
    /// Desired state.
    struct Orders: Equatable {
        var plan: UplinkPlan
        var announced: Set<Prefix> = []
        var hasCarrier = true
        var mtu: UInt32?
        /// Counts the requests for a full report.
        var renewals = 0
    }

    private let path: PortPath
    private let files: String
    private let known: UplinkDaemon.Known
    private let report: UplinkDaemon.Report

    private var namespace: DaemonNamespace?
    private var log: DaemonLog?
    private var daemon: any RoutingDaemon
    private let shutdownRelay: GracefulShutdownRelay
    private var supervisor = DaemonSupervisor(pauseMilliseconds: 100...10_000)
    private var routes = NamespaceRoutes()
    private var problem: String?
    private var announced: Set<Prefix> = []
    private var hasCarrier = true
    private var mtu: UInt32?
    /// Plan that the daemon is configured for.
    private var configured: UplinkPlan?
    /// Earliest time to configure the daemon.
    private var configures: UInt64 = 0
    private var isRecovering = false
    /// Expiry of the routes that an ended daemon left in the namespace; `nil` while the daemon is well.
    private var leftRoutesExpiry: UInt64?
    private var lookAgain: UInt64 = 0
    /// Time of the next full report, see ``reportAllIfDue()``.
    private var nextFullReport: UInt64
    /// Until then, a full report would withdraw routes that the new daemon is about to learn.
    private var graceEnd: UInt64 = 0
    private var renewals = 0

    /// Pause before a namespace that failed is replaced, nanoseconds.
    private static let namespacePause: UInt64 = 2_500_000_000
    /// Time that the routes of an ended daemon stay, nanoseconds.
    private static let grace: UInt64 = 10_000_000_000
    /// Interval between full reports, nanoseconds. Other hosts expire routes that aren't renewed.
    private static let renewal: UInt64 = 300_000_000_000
    /// Pause before a busy daemon is configured or queried again, nanoseconds.
    private static let again: UInt64 = 200_000_000

    init(
        _ plan: UplinkPlan, files: String, relaysShutdown: Bool, known: @escaping UplinkDaemon.Known,
        report: @escaping UplinkDaemon.Report
    ) {
        path = plan.path
        // The interfaces stay the same: a plan with another interface gets a new ``UplinkDaemon``.
        shutdownRelay = GracefulShutdownRelay(uplink: plan.interface, daemon: plan.path.daemonInterface)
        daemon = plan.makeDaemon(files: files, shutdownRelay: relaysShutdown ? shutdownRelay : nil)
        self.files = files
        self.known = known
        self.report = report
        nextFullReport = monotonicNanoseconds() + Self.grace
    }

    // MARK: - Lives

    /// Carries out the thread's orders until it is closed.
    mutating func serve(_ thread: DaemonThread<Orders>) {
        while !thread.isClosed {
            do {
                try begin(thread.orders.plan)
                while !thread.isClosed {
                    try step(thread.orders)
                    thread.publish(status)
                    wait(thread.waker)
                }
            } catch {
                problem = "\(error)"
                reportAllIfDue()
            }
            end()
            thread.publish(status)
            if !thread.isClosed { thread.waker.wait(until: monotonicNanoseconds() + Self.namespacePause) }
        }
        daemon.removeFiles()
    }

    private var status: DaemonStatus {
        DaemonStatus(isRunning: daemon.isRunning, failures: supervisor.failures, problem: problem, routes: routes.count)
    }

    private mutating func begin(_ plan: UplinkPlan) throws {
        log = try DaemonLog(files: files)
        // Neighbors don't report routes that they withdrew since the earlier daemon ended, so mark its routes as stale.
        let left = known()
        let staleRoutes = left.map { ($0.key, $0.value.stale) }
        if !staleRoutes.isEmpty { report(staleRoutes) }
        // Daemons of an earlier run may still be closing their sessions, with an interface and files of the same names.
        EarlierDaemons.awaitEnd([files + ".", FRRDirectory(files: files).path + "/"])
        namespace = try DaemonNamespace(plan)
        (announced, hasCarrier, mtu, configured, leftRoutesExpiry) = ([], true, nil, nil, nil)
        routes = NamespaceRoutes()
        // Keep the stale routes until the new daemon had time to learn them again.
        graceEnd = monotonicNanoseconds() + Self.grace
        nextFullReport = min(nextFullReport, graceEnd)
        (lookAgain, configures) = (0, 0)
        // If an earlier daemon had routes, ask neighbors to keep those learned from it (graceful restart).
        isRecovering = !left.isEmpty
    }

    private mutating func end() {
        if daemon.isRunning { shutdownRelay.carry { daemon.stop() } }
        supervisor.stopped(now: monotonicNanoseconds())
        namespace?.close()
        namespace = nil
        routes = NamespaceRoutes()
    }

    private mutating func step(_ orders: Orders) throws {
        guard let namespace else { return }
        var now = monotonicNanoseconds()
        if let status = daemon.ended() { died(status, now) }
        if let wanted = orders.mtu, wanted != mtu {
            try namespace.setMTU(Int(wanted))
            mtu = wanted
        }
        if orders.hasCarrier != hasCarrier {
            try namespace.setCarrier(orders.hasCarrier)
            hasCarrier = orders.hasCarrier
            Log.gateway.log(
                level: hasCarrier ? .info : .warning, "uplink carrier \(hasCarrier ? "restored" : "lost")",
                metadata: ["tenant": "\(path.device.tenant)", "port": "\(path)"])
        }
        try announce(orders.announced, namespace)
        if configured != orders.plan, now >= configures { try configure(orders.plan, now) }
        now = monotonicNanoseconds()
        if !daemon.isRunning, configured != nil, supervisor.mayStart(now: now) {
            let trouble = try daemon.start(
                in: namespace.namespace, isRecovering: isRecovering, log: log?.descriptor.number ?? -1)
            if let trouble { problem = trouble }
            now = monotonicNanoseconds()
            supervisor.started(now: now)
        }
        if supervisor.isWell(now: now) { leftRoutesExpiry = nil }
        if let leftRoutesExpiry, now >= leftRoutesExpiry {
            // No daemon maintains the routes in the namespace: replace it.
            throw GatewayError("the daemon keeps exiting: see \(files).log")
        }
        try follow(namespace, now)
        if orders.renewals != renewals {
            renewals = orders.renewals
            nextFullReport = min(nextFullReport, max(now, graceEnd))
        }
        if now >= nextFullReport { reportAllIfDue() }
    }

    private mutating func died(_ status: Int32, _ now: UInt64) {
        isRecovering = true
        supervisor.ended(now: now)
        leftRoutesExpiry = leftRoutesExpiry ?? now + Self.grace
        Log.gateway.warning(
            "the routing daemon exited with status \(status): restarting it",
            metadata: ["tenant": "\(path.device.tenant)", "port": "\(path)"])
    }

    /// Waits for new orders, changed routes, or the next deadline.
    private func wait(_ waker: Waker) {
        let now = monotonicNanoseconds()
        // Poll, because no event reports the end of a daemon.
        var until = min(lookAgain, nextFullReport, now + 100_000_000)
        if !daemon.isRunning { until = min(until, max(supervisor.due, now + 1_000_000)) }
        waker.wait(until: until, or: namespace?.routes.descriptor ?? -1)
    }

    // MARK: - Configuration

    /// Writes the configuration, and makes a running daemon read it.
    private mutating func configure(_ plan: UplinkPlan, _ now: UInt64) throws {
        do { problem = try daemon.configure(plan) } catch is DaemonBusy {
            configures = now + Self.again
            return
        }
        configured = plan
    }

    private mutating func announce(_ wanted: Set<Prefix>, _ namespace: DaemonNamespace) throws {
        for prefix in announced.subtracting(wanted).sorted() {
            try namespace.setAnnounced(prefix, false)
            announced.remove(prefix)
        }
        for prefix in wanted.subtracting(announced).sorted() {
            try namespace.setAnnounced(prefix, true)
            announced.insert(prefix)
        }
    }

    // MARK: - Routes

    /// Reports routes that the daemon added to the kernel's table or removed from it.
    private mutating func follow(_ namespace: DaemonNamespace, _ now: UInt64) throws {
        var events: [RouteMonitor.Event] = []
        while case let more = try namespace.routes.events(), !more.isEmpty { events += more }
        if events.contains(.lost) { lookAgain = 0 }
        let isWhole = now >= lookAgain
        guard let repriced = daemon.followCosts(isUrgent: isWhole || !events.isEmpty, now: now) else {
            // Costs aren't available: read everything again later.
            lookAgain = now + Self.again
            return
        }
        if isWhole {
            routes.replace(try namespace.routes.all().compactMap(message))
            lookAgain = now + Self.renewal
            log?.trim()
        } else {
            for event in events {
                switch event {
                case .present(let route): if let one = message(route) { routes.add(one) }
                case .gone(let route): if let one = message(route) { routes.remove(one) }
                case .lost: break
                }
            }
        }
        for prefix in repriced { if let cost = daemon.cost(of: prefix) { routes.set(cost: cost, of: prefix) } }
        let changed = routes.takeChanges()
        if !changed.isEmpty { report(changed.map { ($0, routes[$0]) }) }
    }

    /// Makes a full report when it is due: current routes are renewed, and all others by this uplink are withdrawn.
    private mutating func reportAllIfDue() {
        let now = monotonicNanoseconds()
        guard now >= nextFullReport else { return }
        nextFullReport = now + Self.renewal
        let all = routes.prefixes.map { ($0, routes[$0]) }
        let gone = known().keys.filter { routes[$0].gateways.isEmpty }.map { ($0, UplinkRoute.withdrawn) }
        if !all.isEmpty || !gone.isEmpty { report(all + gone) }
    }

    /// Whether a daemon added the route to the main table. Routes of connected networks don't count, because the router has them itself.
    private static func isLearned(_ route: RouteMonitor.Route) -> Bool {
        // `RTPROT_KERNEL` and below, `RTPROT_RA`.
        route.table == 254 && route.origin > 2 && route.origin != 9 && route.origin != DaemonNamespace.origin
    }

    private func message(_ route: RouteMonitor.Route) -> NamespaceRoutes.Message? {
        guard Self.isLearned(route) else { return nil }
        // `RTPROT_BGP`.
        let apart = route.origin == 186 ? daemon.cost(of: route.prefix) : nil
        return NamespaceRoutes.Message(
            prefix: route.prefix, metric: route.metric, cost: apart ?? route.congestionWindow ?? Routing.unknownCost,
            gateways: route.gateways, isPricedApart: apart != nil)
    }
}
