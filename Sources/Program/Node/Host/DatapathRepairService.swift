// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Controllers
import Datapath
import HostStack
import Linux
import Netlink
import Store
import Synchronization

/// Watches the interfaces and addresses of this host, and repairs what other programs do to the datapath there.
///
/// Kernel notifications only trigger a check. A check also runs once a second, so nothing depends on complete notifications.
final class DatapathRepairService: NodeService {
    private let agent: Agent
    private let alarms: AlarmBoard
    private let runtime: ControllerRuntime
    private let links: LinkMonitor
    private let rules = try? RuleMonitor()
    private let damage = Mutex(HostAlarms())
    private let isStopped = Mutex(false)

    private static let intervalMilliseconds: Int32 = 1000

    init(agent: Agent, alarms: AlarmBoard, runtime: ControllerRuntime) throws {
        (self.agent, self.alarms, self.runtime) = (agent, alarms, runtime)
        links = try LinkMonitor()
    }

    /// Checks once, then starts a thread that watches.
    func start() throws {
        look(linksChanged: true)
        _ = try NamedThread("sel-links") { [self] in
            while true {
                let isReadable = waitReadable(
                    any: [links.descriptor, rules?.descriptor ?? -1] + agent.repairTriggers,
                    timeoutMilliseconds: Self.intervalMilliseconds)
                if isReadable[0] { links.drain() }
                guard look(linksChanged: isReadable[0]) else { return }
                if isReadable[0] { runtime.fire(.linksChanged) }
                if isReadable[1], rules?.authors().isEmpty == false { runtime.fire(.rulesChanged) }
            }
        }
    }

    /// Ends the repairs. The interfaces then belong to a stand-in or to the next node.
    func stop() { isStopped.withLock { $0 = true } }

    /// Returns false after ``stop()``.
    @discardableResult
    private func look(linksChanged: Bool) -> Bool {
        let reports = isStopped.withLock { $0 ? nil : agent.followHost(linksChanged: linksChanged) }
        guard let reports else { return false }
        damage.withLock { $0.show(reports, on: self.alarms) }
        return true
    }
}

extension HostAlarms {
    private static let remedy =
        "stop other programs from changing Selvage's interfaces, filters and tables; this alarm clears after an hour"

    /// Raises the alarms for new reports, and ends old ones.
    mutating func show(_ reports: [HostReport], on board: AlarmBoard) {
        let named = reports.map { ($0.kind.rawValue, $0.text) }
        for (name, text) in update(named, now: monotonicNanoseconds(), time: rfc3339(wallSeconds())) {
            if let text {
                board.raise(Alarm(.host, about: name, text, remedy: Self.remedy))
            } else {
                board.clear(.host, about: name)
            }
        }
    }
}
