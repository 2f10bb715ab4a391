// SPDX-License-Identifier: Apache-2.0
import Agent
import CLinux
import Controllers
import Founding
import Glibc
import Linux
import Simulation
import Store
import Synchronization
import Topology
import Wire

/// Sends flow records to the collectors that mirrors configure, by IPFIX over UDP (RFC 7011).
final class FlowExporter: NodeService {
    private let agent: Agent
    private let alarms: AlarmBoard
    private struct State {
        /// Current exporters, by mirror.
        var exporters: [DevicePath: (target: Mirror.Target, exporter: IPFIX.Exporter)] = [:]
        var socket: (descriptor: Descriptor, family: Int32)?
        /// Flow records sent since the start.
        var flows: UInt64 = 0
        var messages: UInt64 = 0
    }
    private let state = Mutex(State())
    private static let bufferSize: Int32 = 1 << 20

    init(agent: Agent, alarms: AlarmBoard) {
        (self.agent, self.alarms) = (agent, alarms)
    }

    var controllers: [Controller] { [Controller("flow-export", every: .seconds(1)) { [self] _ in export() }] }

    func withdraw() { export(isLast: true) }

    /// Flow records and IPFIX messages sent since the start.
    var counters: (flows: UInt64, messages: UInt64) { state.withLock { ($0.flows, $0.messages) } }

    /// Sends the records that are due, or all of them before the node stops (`isLast`).
    private func export(isLast: Bool = false) {
        let topology = agent.topology
        let records = agent.recorder.take(now: wallMilliseconds()) { mirror in
            guard !isLast, let known = topology.mirrors[mirror], known.isEnabled, known.target.isRecord else {
                return nil
            }
            return known.times
        }
        var byMirror = Dictionary(grouping: records, by: \.path.mirror)
        let problem = state.withLock { state in
            var problem: String?
            // Send the last records to collectors whose mirror was removed, disabled or retargeted.
            for (path, last) in state.exporters {
                let mirror = topology.mirrors[path]
                if mirror?.isEnabled == true, mirror?.target == last.target { continue }
                let flows = (byMirror[path] ?? []).map { FlowExporter.flow($0, topology) }
                export(flows, path, last.target, &state, &problem)
                state.exporters[path] = nil
                byMirror[path] = nil
            }
            for mirror in topology.mirrors.values where mirror.isEnabled {
                guard case .ipfix(let address, let port) = mirror.target else { continue }
                let flows = (byMirror[mirror.path] ?? []).map { FlowExporter.flow($0, topology) }
                if flows.isEmpty, state.exporters[mirror.path] == nil { continue }
                if state.exporters[mirror.path]?.target != mirror.target {
                    let domain = UInt32(truncatingIfNeeded: stableHash("\(mirror.path)")) | 1
                    state.exporters[mirror.path] = (
                        mirror.target,
                        IPFIX.Exporter(domain: domain, name: "\(mirror.path)", sample: mirror.effectiveSample)
                    )
                }
                state.exporters[mirror.path]?.exporter.sample = mirror.effectiveSample
                export(flows, mirror.path, .ipfix(address, port: port), &state, &problem)
            }
            return problem
        }
        alarms.set(
            .records, problem.map { Alarm(.records, $0, remedy: "check the collector's address, and the route to it") })
    }

    private func export(
        _ flows: [IPFIX.Flow], _ mirror: DevicePath, _ target: Mirror.Target, _ state: inout State,
        _ problem: inout String?
    ) {
        guard case .ipfix(let address, let port) = target,
            let messages = state.exporters[mirror]?.exporter.messages(flows, now: UInt64(wallSeconds()))
        else { return }
        do {
            for message in messages { try send(message, address, port, &state) }
            state.flows &+= UInt64(flows.count)
            state.messages &+= UInt64(messages.count)
        } catch { problem = "mirror \(mirror): \(error)" }
    }

    private func send(_ message: [UInt8], _ address: IPAddress, _ port: UInt16, _ state: inout State) throws {
        if state.socket == nil {
            var family: Int32 = 0
            let number = try SystemError.check(
                cl_datagram_socket(0, FlowExporter.bufferSize, &family), "open a socket for flow records")
            state.socket = (Descriptor(number), family)
        }
        guard let socket = state.socket else { return }
        var storage = [UInt8](repeating: 0, count: Int(CL_ADDRESS_SIZE))
        let length = try SystemError.check(
            cl_resolve("\(address)", port, socket.family, &storage), "send flow records to \(address)")
        let sent = storage.withUnsafeBytes { storage -> Int in
            guard let base = storage.baseAddress else { return -1 }
            return sendto(
                socket.descriptor.number, message, message.count, Int32(MSG_DONTWAIT),
                base.assumingMemoryBound(to: sockaddr.self), socklen_t(length))
        }
        // Ignore collectors that don't listen. Ignore full buffers too: collectors detect lost messages by sequence numbers.
        if sent < 0, errno != ECONNREFUSED, errno != EAGAIN, errno != ENOBUFS {
            throw SystemError(errno, "send flow records to \(address) port \(port)")
        }
    }

    private static func flow(_ record: RecordedFlow, _ topology: Topology) -> IPFIX.Flow {
        var flow = IPFIX.Flow(key: record.key)
        (flow.start, flow.end) = (record.first, record.last)
        (flow.packets, flow.bytes, flow.tcpFlags) = (record.packets, record.bytes, record.tcpFlags)
        (flow.tenant, flow.sample) = (record.path.mirror.tenant, record.path.sample)
        if let port = record.path.ingress {
            flow.ingress = topology.ports[port]?.tunnelKey ?? 0
            flow.ingressName = "\(port)"
        }
        if let port = record.path.egress {
            flow.egress = topology.ports[port]?.tunnelKey ?? 0
            flow.egressName = "\(port)"
        }
        flow.status = status(record.path)
        flow.reason = record.end.rawValue
        return flow
    }

    /// `forwardingStatus` (RFC 7270 section 4.12).
    private static func status(_ path: RecordedPath) -> UInt8 {
        if path.copies > 0 { return 64 }
        switch path.drop {
        case .consumed: return 192
        case .filterRejected: return 129
        case .filtered, .spoofedMAC, .rogueServer: return 130
        case .noRoute, .blackhole, .rejected, .noTunnel: return 131
        case .neighborUnreachable: return 132
        case .tooBig: return 133
        case .malformed: return 136
        case .ttlExceeded: return 137
        case .spoofedAddress: return 140
        case nil: return 194
        default: return 128
        }
    }
}
