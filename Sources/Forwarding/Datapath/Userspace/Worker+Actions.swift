// SPDX-License-Identifier: Apache-2.0
import Encryption
import Wire

/// Runs the actions of flows on frames.
extension Worker {
    struct Tunnel {
        var id: UInt32
        var source: UInt32
        var destination: UInt32
        var tos: UInt8
        var priority: UInt32 = 0
    }

    func run(_ shared: Program, _ frame: inout FrameInHand) {
        // Keep a reference: the handler of an upcall may replace the program's flow.
        let program = shared.share()
        defer { program.free() }
        var tunnel: Tunnel?
        var length = Int.max
        var at = 0
        var isKeyStale = false
        while true {
            let instruction = program.instructions[at]
            at += 1
            switch instruction.code {
            case .end: return
            case .output:
                output(instruction.port, &frame, tunnel: tunnel, length: length)
                length = .max
            case .truncate: length = Int(instruction.a)
            case .userspace: upcall(&frame, cookie: instruction.a)
            case .track:
                if exchange(&isKeyStale, with: false) { frame.parse() }
                guard let step = instruction.step, track(step.pointee, &frame) else { return }
            case .setTunnel:
                tunnel = Tunnel(
                    id: instruction.port, source: UInt32(truncatingIfNeeded: instruction.d >> 32),
                    destination: UInt32(truncatingIfNeeded: instruction.a >> 32),
                    tos: UInt8(truncatingIfNeeded: instruction.c >> 8),
                    priority: takesPriority ? UInt32(truncatingIfNeeded: instruction.c >> 32) : 0)
            case .jumpUnlessMetered:
                let meter = Int(instruction.port)
                if meter < meters.count, let bucket = meters[meter], !bucket.passes(bytes: frame.count, now: now) {
                    at = Int(instruction.a)
                }
            case .jumpUnlessSampled:
                randomState = mix(randomState &+ 0x9e37_79b9_7f4a_7c15, 0x5a3b_1e00_0000_0029)
                if randomState >> 32 > instruction.b { at = Int(instruction.a) }
            case .jumpIfLonger:
                if frame.length > Int(instruction.b) { at = Int(instruction.a) }
            default:
                if frame.isQueued { flush() }
                frame.isQueued = false
                rewrite(instruction, &frame)
                isKeyStale = true
            }
        }
    }

    /// Returns whether the next actions run.
    @inline(never)
    private func track(_ step: TrackingStep, _ frame: inout FrameInHand) -> Bool {
        guard let tuple = tracker.apply(step, to: &frame.key, now: now) else { return false }
        if tuple != frame.key.tuple {
            if exchange(&frame.isQueued, with: false) { flush() }
            FrameRewriter(frame.bytes, layout: frame.layout, partialChecksum: frame.offload.hasPartialChecksum)
                .setTuple(tuple)
            (frame.key.ipSource, frame.key.sourcePort) = (tuple.source, tuple.sourcePort)
            (frame.key.ipDestination, frame.key.destinationPort) = (tuple.destination, tuple.destinationPort)
        }
        if case .commit = step {
            commits &+= 1
            return true
        }
        // Flows that look a packet up again and again would never end.
        guard nestedLookups < UserspaceLimits.nestedLookups else { return false }
        let commitsBefore = commits
        nestedLookups += 1
        process(&frame)
        nestedLookups -= 1
        if case .attempt(let zone) = step, commits == commitsBefore {
            _ = track(.lookUp(TrackingPass(.verify, zone: zone)), &frame)
        }
        return false
    }

    private func rewrite(_ instruction: Program.Instruction, _ frame: inout FrameInHand) {
        let rewriter = FrameRewriter(
            frame.bytes, layout: frame.layout, partialChecksum: frame.offload.hasPartialChecksum)
        switch instruction.code {
        case .setEthernet:
            var value = FlowKey()
            var mask = FlowKey()
            value.etherSource = MACAddress(bits: instruction.a)
            mask.etherSource = MACAddress(bits: instruction.b)
            value.etherDestination = MACAddress(bits: instruction.c)
            mask.etherDestination = MACAddress(bits: instruction.d)
            rewriter.setEthernet(value, mask)
        case .setIPv4:
            if let fields = instruction.fields { rewriter.setIPv4(fields.pointee.value, fields.pointee.mask) }
        case .setIPv6:
            if let fields = instruction.fields { rewriter.setIPv6(fields.pointee.value, fields.pointee.mask) }
        case .setPorts:
            if let fields = instruction.fields {
                rewriter.setPorts(
                    fields.pointee.value, fields.pointee.mask, ipProtocol: UInt8(truncatingIfNeeded: instruction.a))
            }
        case .pushVLAN:
            guard frame.headroom >= 4, frame.count >= 14 else { return }
            frame.insertTag(
                tpid: UInt16(truncatingIfNeeded: instruction.a), tci: UInt16(truncatingIfNeeded: instruction.b))
        case .popVLAN: frame.removeTag()
        default: break
        }
    }

    func output(_ number: UInt32, _ frame: inout FrameInHand, tunnel: Tunnel?, length: Int) {
        guard number < UInt32(UserspaceLimits.ports) else { return }
        let port = ports + Int(number)
        guard port.pointee.descriptor >= 0 else { return }
        if let queue = port.pointee.queue {
            if queue.pointee.isFull { flush(number) }
            // A truncated frame can't be segmented or get a correct checksum, so nothing is left to be done to it.
            let isWhole = length >= frame.count
            queue.pointee.add(
                frame.start, min(frame.count, length), isWhole ? frame.offload : Offload(),
                // Other copies of the frame have another virtio header, so this one can't be in the headroom.
                headroom: isWhole ? frame.headroom : 0)
            frame.isQueued = true
        } else if port.pointee.encapsulation.isCollector {
            encapsulate(
                number, port, &frame,
                Envelope(
                    id: port.pointee.id, destination: port.pointee.remote, sequence: port.pointee.sequence,
                    limit: length))
        } else if port.pointee.encapsulation == .esp {
            guard let tunnel else { return }
            encrypt(number, port, &frame, tunnel, length: length)
        } else {
            guard let tunnel else { return }
            encapsulate(
                number, port, &frame,
                Envelope(
                    id: tunnel.id, destination: tunnel.destination, tos: tunnel.tos, priority: tunnel.priority,
                    // Between two hosts, an underlay spreads flows over its paths by their source ports, and cards do so over their
                    // queues (RFC 7348, section 5).
                    entropy: port.pointee.encapsulation == .vxlan ? frame.key.flowEntropy : 0, limit: length))
        }
        if !port.pointee.isDirty {
            port.pointee.isDirty = true
            dirtyPorts.append(number)
        }
    }

    @inline(never)
    private func encrypt(
        _ number: UInt32, _ port: UnsafeMutablePointer<WorkerPort>, _ frame: inout FrameInHand, _ tunnel: Tunnel,
        length: Int
    ) {
        let inner = InnerAddresses(
            local: IPv4Address(bits: tunnel.source), remote: IPv4Address(bits: tunnel.destination))
        guard let route = sealedRoutes[inner] else {
            port.pointee.sendErrors &+= 1
            return
        }
        let envelope = Envelope(
            id: tunnel.id, destination: tunnel.destination, tos: tunnel.tos, priority: tunnel.priority, limit: length,
            route: .passUnretained(route))
        encapsulate(number, port, &frame, envelope)
    }

    private func encapsulate(
        _ number: UInt32, _ port: UnsafeMutablePointer<WorkerPort>, _ frame: inout FrameInHand, _ envelope: Envelope
    ) {
        guard let queue = port.pointee.tunnel else { return }
        var envelope = envelope
        defer { port.pointee.sequence = envelope.sequence }
        let isCollector = port.pointee.encapsulation.isCollector
        if frame.offload.segmentation & 0x7f == 0 {
            if frame.offload.hasPartialChecksum {
                if frame.isQueued { flush() }
                guard frame.offload.completeChecksum(of: frame.bytes) else {
                    malformed &+= 1
                    return
                }
            }
            if queue.pointee.isFull { flush(number) }
            queue.pointee.add(envelope, frame.bytes)
            if isCollector { envelope.sequence &+= 1 }
        } else {
            guard let segments = Segmentation(frame.bytes, frame.layout, frame.offload) else {
                malformed &+= 1
                return
            }
            for index in 0..<segments.count {
                if queue.pointee.isFull { flush(number) }
                segments.writeHeaders(
                    index,
                    to: UnsafeMutableRawBufferPointer(
                        start: queue.pointee.nextHeaders, count: segments.headerLength))
                queue.pointee.addSegment(envelope, headers: segments.headerLength, segments.payload(index))
                if isCollector { envelope.sequence &+= 1 }
            }
        }
        frame.isQueued = true
    }
}
