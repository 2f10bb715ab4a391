// SPDX-License-Identifier: Apache-2.0
import Fabric
import Linux
import Simulation
import Synchronization
import Topology
import Wire

/// Notes of packet threads about the machines behind this host's ports: MACs that the cluster hasn't stored yet, and frames that
/// are dropped for their source. Thread-safe.
package final class MachineNotes: Sendable {
    /// A source that a port's machine may not send from.
    package struct SpoofedSource: Sendable {
        /// The part of the source that isn't the port's.
        package enum Fault: Sendable {
            case mac
            case address(IPAddress)
            /// An ARP packet names another MAC than the frame's.
            case claim(MACAddress)

            init(_ reason: DropReason, _ key: FlowKey) {
                if reason == .spoofedMAC {
                    self = .mac
                } else if key.etherType == EtherType.arp, key.arpSource != key.etherSource {
                    self = .claim(key.arpSource)
                } else if let claimed = key.advertisedNeighbor {
                    self = .address(IPAddress(claimed))
                } else {
                    self = .address(key.ipSource)
                }
            }
        }
        package var mac: MACAddress
        package var fault: Fault
        /// Time when a packet thread last dropped such a frame, monotonic nanoseconds. Frames that a flow drops don't count.
        var seen: UInt64
    }
    private struct Notes {
        /// MACs that ``take(now:)`` hasn't returned yet.
        var news: [PortPath: MACAddress] = [:]
        /// Time when a port's MAC was last taken, monotonic nanoseconds.
        var taken: [PortPath: UInt64] = [:]
        var spoofedSources: [PortPath: SpoofedSource] = [:]
        var arrivals: Set<PortPath> = []

        func isDue(_ port: PortPath, _ now: UInt64) -> Bool {
            taken[port].map { now >= $0 &+ MachineNotes.interval } ?? true
        }
    }
    private let notes = Mutex(Notes())
    private let onNews: @Sendable () -> Void
    /// Time for which a dropped source is reported after its last frame.
    static let spoofedSourceNanoseconds: UInt64 = 60_000_000_000
    /// The shortest time between two MACs of one port: each is a change of the whole cluster's topology.
    private static let interval: UInt64 = 1_000_000_000

    /// - Parameter onNews: called when a MAC may be taken; it must not wait.
    init(onNews: @escaping @Sendable () -> Void) { self.onNews = onNews }

    /// Notes a machine's MAC.
    func note(_ mac: MACAddress, at port: PortPath, now: UInt64) {
        let isDue = notes.withLock { notes in
            notes.news[port] = mac
            return notes.isDue(port, now)
        }
        if isDue { onNews() }
    }

    /// Takes the MACs that were noted, by port. One that follows another of its port too soon stays for a later call.
    package func take(now: UInt64) -> [PortPath: MACAddress] {
        notes.withLock { notes in
            notes.taken = notes.taken.filter { !notes.isDue($0.key, now) }
            let due = notes.news.filter { notes.taken[$0.key] == nil }
            for path in due.keys {
                notes.news[path] = nil
                notes.taken[path] = now
            }
            return due
        }
    }

    /// Notes a frame at a port's `next` interface.
    func noteArrival(at port: PortPath) { if notes.withLock({ $0.arrivals.insert(port).inserted }) { onNews() } }

    /// Takes the ports whose machines have arrived on this host.
    package func takeArrivals() -> Set<PortPath> { notes.withLock { exchange(&$0.arrivals, with: []) } }

    /// Whether MACs wait for ``take(now:)``.
    package var hasNews: Bool { notes.withLock { !$0.news.isEmpty } }

    func refuse(_ source: SpoofedSource, at port: PortPath) {
        notes.withLock { $0.spoofedSources[port] = source }
    }

    /// Sources whose frames were dropped, by port.
    var spoofedSources: [PortPath: SpoofedSource] { notes.withLock { $0.spoofedSources } }

    func forget(_ ports: some Sequence<PortPath>) {
        notes.withLock { notes in
            for port in ports { notes.spoofedSources[port] = nil }
        }
    }
}

extension MachineNotes.SpoofedSource {
    /// The reason, for operators.
    fileprivate var reason: String {
        switch fault {
        case .mac: "drops frames from \(mac), which isn't the port's MAC"
        case .address(let address): "drops packets from \(address), which isn't the port's address"
        case .claim(let other): "drops ARP from \(mac) with the sender MAC \(other)"
        }
    }

    /// Whether a flow that drops everything is for such frames.
    fileprivate func matches(_ flow: FlowReport) -> Bool {
        var key = flow.key
        key.etherSource = mac
        if case .address(let address) = fault { key.ipSource = address }
        return flow.mask.matches(key, flow.key)
    }
}

extension Agent {
    /// Reasons why frames of machines of this host are dropped, by port: their MAC or address isn't the port's.
    package func spoofedSources() -> [PortPath: String] {
        let known = machines.spoofedSources
        if known.isEmpty { return [:] }
        let now = monotonicNanoseconds()
        let (topology, bound) = control.withLock { ($0.topology, Set($0.numbers.keys)) }
        func isCurrent(_ path: PortPath, _ source: MachineNotes.SpoofedSource) -> Bool {
            guard bound.contains(path) else { return false }
            if case .mac = source.fault { return topology.ports[path]?.mac != source.mac }
            return true
        }
        var current = known.filter { isCurrent($0.key, $0.value) }
        var silent = current.filter { $0.value.seen &+ MachineNotes.spoofedSourceNanoseconds < now }
        // Once a flow drops the frames, no packet thread sees them.
        if !silent.isEmpty {
            for flow in flows()
            where flow.actions.isEmpty && flow.idleNanoseconds ?? .max < MachineNotes.spoofedSourceNanoseconds {
                guard let path = PortPath(flow.ingress), silent[path]?.matches(flow) == true else { continue }
                silent[path] = nil
            }
        }
        for path in silent.keys { current[path] = nil }
        machines.forget(known.keys.filter { current[$0] == nil })
        return current.mapValues { "\($0.reason) (seen in the last minute)" }
    }
}
