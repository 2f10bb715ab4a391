// SPDX-License-Identifier: Apache-2.0
import Datapath
import Linux
import Netlink
import Simulation
import Topology
import Wire

/// A verdict in terms of the datapath: what to do with a packet, and with all that agree with it under a mask.
struct Decision {
    /// Key of the packet that was simulated.
    let sample: FlowKey
    let mask: FlowMask
    let actions: [Action]
    /// The flow's actions if they commit with a lent block. A second flow then has ``actions``: see ``TrackingStep/attempt(zone:)``.
    var attempt: [Action]?

    var flow: Flow { Flow(key: sample, mask: mask, actions: attempt ?? actions) }

    /// Actions for the packet itself. They lack the flow's length check: the simulator has already answered a packet that is too
    /// long and can't be fragmented.
    var packetActions: [Action] {
        if case .checkLength(_, _, let fits)? = actions.first { fits } else { actions }
    }
}

/// Turns a verdict's outputs into datapath actions: the shortest steps from one output's header to the next one's.
struct ActionBuilder {
    private var actions: [Action] = []
    private var current: Verdict.Header
    private let original: FlowKey
    /// Priority that selects the sending machine's queue for traffic to other hosts; 0: it has none.
    private var priority: UInt32 = 0
    /// Bits that the flow matches: those that the simulation read, and those that the actions rely on.
    private(set) var mask: FlowMask

    private init(_ header: Verdict.Header, mask: FlowMask) {
        current = header
        original = header.key
        self.mask = mask
    }

    /// The actions and the final mask of a verdict. Outputs to ports that aren't present are left out.
    static func actions(of verdict: borrowing Verdict, _ epoch: Epoch, isMetered: Bool = true) -> (
        actions: [Action], mask: FlowMask
    ) {
        guard let first = verdict.headers.first, !verdict.outputs.isEmpty || !verdict.copies.isEmpty else {
            return (verdict.tracking?.atSender.map { [.track($0)] } ?? [], verdict.mask)
        }
        var builder = ActionBuilder(first, mask: verdict.mask)
        if case .exterior(let port)? = epoch.ingress(first.key.inPort) {
            builder.priority = UnderlayQueues.priority(of: epoch.queue(of: port))
        }
        var copies = verdict.copies[...]
        if case .commit(let commit)? = verdict.tracking?.atSender, case .source = commit.nat {
            // No action could restore the source port after the commit, so make the copies from before SNAT first.
            while let copy = copies.first, verdict.headers[Int(copy.header)].key.ipSource == first.key.ipSource {
                builder.add(copies.removeFirst(), verdict, epoch)
            }
            builder.rewrite(to: first)
        }
        if let step = verdict.tracking?.atSender { builder.track(step) }
        for copy in copies { builder.add(copy, verdict, epoch) }
        for output in verdict.outputs {
            switch output.destination {
            case .local(let port):
                guard let number = epoch.number(of: port) else { continue }
                builder.rewrite(to: verdict.headers[Int(output.header)])
                if let step = verdict.tracking?.atReceiver {
                    builder.track(step)
                    if case .lookUp = step { continue }
                }
                if let meter = epoch.meter(of: port, .ingress) {
                    builder.actions.append(.metered(meter, [.output(number)]))
                } else {
                    builder.actions.append(.output(number))
                }
            case .remote(let host, let key):
                guard let tunnel = epoch.tunnel(to: host, key: key, from: first.key.inPort) else { continue }
                builder.rewrite(to: verdict.headers[Int(output.header)])
                builder.actions.append(
                    .setTunnel(
                        TunnelHeader(
                            id: key, source: tunnel.inFlows.end.local, destination: tunnel.inFlows.remote,
                            tos: verdict.headers[Int(output.header)].tunnelTOS, priority: builder.priority)))
                builder.actions.append(.output(tunnel.port))
            }
        }
        if isMetered { builder.actions = metered(builder.actions, for: first.key, epoch) }
        // Flows can't match the length. Packets that are too long for a tunnel come up, and are answered with the MTU.
        if verdict.lengthLimit > 0, !builder.actions.isEmpty {
            let check = Action.checkLength(
                limit: Int(verdict.lengthLimit), tooLong: [.userspace(cookie: ActionCookies.tooLong)],
                fits: builder.actions)
            return ([check], builder.mask)
        }
        return (builder.actions, builder.mask)
    }

    /// Meters what a machine sends on ingress, wherever it goes.
    static func metered(_ actions: [Action], for key: FlowKey, _ epoch: Epoch) -> [Action] {
        guard case .exterior(let port)? = epoch.ingress(key.inPort), let meter = epoch.meter(of: port, .egress),
            !actions.isEmpty, key.trackingPass?.kind ?? .sent == .sent
        else { return actions }
        return [.metered(meter, actions)]
    }

    private mutating func track(_ step: TrackingStep) {
        actions.append(.track(step))
        guard case .commit(let commit) = step else { return }
        var translated = current
        switch commit.nat {
        case .none, .uniquePort: return
        case .source(let address, let ports):
            let blockMask = ~(ports.upperBound - ports.lowerBound)
            translated.key.ipSource = address
            translated.key.sourcePort = translated.key.sourcePort & ~blockMask | ports.lowerBound
            translated.written.includeSource(prefix: address.family.width)
            translated.written.bits.sourcePort |= blockMask
        case .destination(let address, let port):
            if exchange(&translated.key.ipDestination, with: address) != address {
                translated.written.includeDestination(prefix: address.family.width)
            }
            if exchange(&translated.key.destinationPort, with: port) != port {
                translated.written.include(.destinationPort)
            }
        }
        // The kernel skips NAT for an invalid packet, which must not go on with addresses or ports that no rule has judged.
        if original.trackingMatch == nil { rewrite(to: translated) } else { current = translated }
    }

    /// Adds the copy for a mirror. It is left out if its destination can't be reached.
    private mutating func add(_ copy: MirrorCopy, _ verdict: borrowing Verdict, _ epoch: Epoch) {
        let header = verdict.headers[Int(copy.header)]
        var steps: [Action] = []
        switch copy.destination {
        case .port(.local(let port)):
            guard let number = epoch.number(of: port) else { return }
            steps.append(.output(number))
        case .port(.remote(let host, let key)):
            guard let tunnel = epoch.tunnel(to: host, key: key, from: original.inPort) else { return }
            // Copies of what a machine sends don't use the machine's guaranteed rate.
            steps.append(
                .setTunnel(
                    TunnelHeader(
                        id: key, source: tunnel.inFlows.end.local, destination: tunnel.inFlows.remote,
                        tos: header.tunnelTOS))
            )
            steps.append(.output(tunnel.port))
        case .outside(.capture(let id, let isInward)):
            steps.append(.userspace(cookie: Captures.cookie(id, isInward: isInward)))
        case .outside(.ipfix):
            let path = RecordedPath(verdict, copy, epoch.fabric)
            guard let cookie = epoch.recorder?.cookie(of: path, now: wallMilliseconds()) else { return }
            steps.append(.userspace(cookie: cookie))
        case .outside(let target):
            guard let number = epoch.collector(target) else { return }
            steps.append(.output(number))
        }
        if copy.length > 0 { steps.insert(.truncate(Int(copy.length)), at: steps.count - 1) }
        rewrite(to: header)
        if copy.isLimited {
            // Without its meter the copy would be unlimited.
            guard let meter = epoch.meter(of: copy.mirror) else { return }
            steps = [.metered(meter, steps)]
        }
        if copy.sample > 1 { steps = [.sampled(oneOf: copy.sample, steps)] }
        actions += steps
    }

    private mutating func rewrite(to target: Verdict.Header) {
        setTags(target.key)
        setEthernet(target)
        setIP(target)
        setPorts(target)
        current = target
    }

    /// Makes the VLAN tags those of `target`. Tags differ by one push, one pop or a changed outer tag.
    private mutating func setTags(_ target: FlowKey) {
        let have = current.key
        if have.vlanTCI == target.vlanTCI, have.vlanTPID == target.vlanTPID, have.innerVLANTCI == target.innerVLANTCI {
            return
        }
        if have.hasVLAN {
            // The inner tag, which the pop exposes, may already be the right one.
            actions.append(.popVLAN)
            if target.vlanTCI == have.innerVLANTCI, target.vlanTPID == have.innerVLANTPID { return }
        }
        guard target.hasVLAN else { return }
        // A tag that is pushed again contains the packet's own priority, so the flow has to match that.
        if original.hasVLAN { mask.include(.vlanTCI) }
        actions.append(.pushVLAN(tpid: target.vlanTPID, tci: target.vlanTCI))
    }

    /// Bits to write so that a field becomes that of `target`. Rewritten bits count even if their value stays the same: other packets of
    /// the flow may differ. Bits that have to be restored after an earlier output must be matched.
    private mutating func bits(_ target: Verdict.Header, word: Int, field: UInt64) -> UInt64 {
        let wanted = target.written.bits.words[word] & field
        let restored = current.written.bits.words[word] & field & ~wanted
        if restored != 0 { mask.bits.words[word] |= restored }
        let all = wanted | restored
        // Bits that an earlier step wrote with the same value need no second writing.
        let same = ~(current.key.words[word] ^ target.key.words[word])
        return all & ~(same & current.written.bits.words[word])
    }

    private mutating func setEthernet(_ target: Verdict.Header) {
        let destination = bits(target, word: 7, field: 0xffff_ffff_ffff)
        let source = bits(target, word: 8, field: 0xffff_ffff_ffff)
        guard source | destination != 0 else { return }
        actions.append(
            .setEthernet(
                source: MACAddress(bits: target.key.etherSource.bits & source), sourceMask: source,
                destination: MACAddress(bits: target.key.etherDestination.bits & destination),
                destinationMask: destination))
    }

    private mutating func setIP(_ target: Verdict.Header) {
        var value = FlowKey()
        var bits = FlowKey()
        var any: UInt64 = 0
        for word in 10...14 {
            let set = self.bits(target, word: word, field: word == 10 ? 0x00ff_ff00 : ~0)
            bits.words[word] = set
            value.words[word] = target.key.words[word] & set
            any |= set
        }
        guard any != 0 else { return }
        if target.key.etherType == EtherType.ipv6 {
            actions.append(.setIPv6(value: IPFields(value), mask: IPFields(bits)))
        } else {
            actions.append(.setIPv4(value: IPFields(value), mask: IPFields(bits)))
        }
    }
}

extension ActionBuilder {
    private mutating func setPorts(_ target: Verdict.Header) {
        var fields = FlowMask()
        fields.include(.sourcePort)
        fields.include(.destinationPort)
        var set = FlowKey()
        set.words[15] = bits(target, word: 15, field: fields.bits.words[15])
        guard set.words[15] != 0 else { return }
        actions.append(
            .setPorts(
                ipProtocol: target.key.ipProtocol, source: target.key.sourcePort & set.sourcePort,
                sourceMask: set.sourcePort, destination: target.key.destinationPort & set.destinationPort,
                destinationMask: set.destinationPort))
    }
}

/// Reasons for passing a packet to a packet thread, as cookies of actions.
package enum ActionCookies {
    /// The packet is too long for a tunnel.
    package static let tooLong: UInt64 = 1
    /// A BFD packet of another host.
    package static let probe = Action.priorityCookie
    /// Low byte of the cookies of packets that were sampled for flow records, see ``FlowRecorder``.
    package static let sampled: UInt64 = 3
    /// A copy for a capture, which the higher bits name.
    package static let captured: UInt64 = 4
    /// A copy of a packet that opens a connection with a lent block.
    package static let blockSample: UInt64 = 5
}
