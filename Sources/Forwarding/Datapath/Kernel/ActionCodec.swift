// SPDX-License-Identifier: Apache-2.0
import Netlink
import Synchronization
import Wire

/// Translates actions to `OVS_ACTION_ATTR_*`.
enum ActionCodec {
    private enum Number {
        static let output: UInt16 = 1
        static let userspace: UInt16 = 2
        static let set: UInt16 = 3
        static let pushVLAN: UInt16 = 4
        static let popVLAN: UInt16 = 5
        static let sample: UInt16 = 6
        static let recirculate: UInt16 = 7
        static let setMasked: UInt16 = 11
        static let track: UInt16 = 12
        static let clearTracking: UInt16 = 16
        static let meter: UInt16 = 19
        static let clone: UInt16 = 20
        static let checkLength: UInt16 = 21
    }

    /// `OVS_CT_ATTR_*`.
    private enum Conntrack {
        static let commit: UInt16 = 1
        static let zone: UInt16 = 2
        static let mark: UInt16 = 3
        static let labels: UInt16 = 4
        static let nat: UInt16 = 6
        static let eventMask: UInt16 = 8
        static let timeout: UInt16 = 9
    }

    /// Appends a list of actions.
    ///
    /// - Parameter upcallPort: netlink port ID of the socket for packets that an action passes up.
    static func encode(_ actions: [Action], upcallPort: UInt32, into out: inout MessageBuffer) {
        for (place, action) in actions.enumerated() {
            switch action {
            case .output(let port): out.attribute(Number.output, port.value)
            case .userspace(let cookie):
                let nest = out.beginNest(Number.userspace)
                out.attribute(1, upcallPort)
                out.attribute(2, cookie)
                out.endNest(nest)
            case .setTunnel(let header): encode(header, into: &out)
            case .track(let step): encode(step, into: &out)
            case .setEthernet(let source, let sourceMask, let destination, let destinationMask):
                setMasked(OVS.Key.ethernet, into: &out) { out in
                    put48(source.bits & sourceMask, destination.bits & destinationMask, &out)
                    put48(sourceMask, destinationMask, &out)
                }
            case .setIPv4(let value, let mask):
                setMasked(OVS.Key.ipv4, into: &out) { out in
                    for fields in [value, mask] {
                        out.put(UInt32(truncatingIfNeeded: fields.source.0 >> 32).bigEndian)
                        out.put(UInt32(truncatingIfNeeded: fields.destination.0 >> 32).bigEndian)
                        out.put(UInt8(0))
                        out.put(fields.tos)
                        out.put(fields.ttl)
                        out.put(UInt8(0))
                    }
                }
            case .setIPv6(let value, let mask):
                setMasked(OVS.Key.ipv6, into: &out) { out in
                    for fields in [value, mask] {
                        out.put(fields.source.0.bigEndian)
                        out.put(fields.source.1.bigEndian)
                        out.put(fields.destination.0.bigEndian)
                        out.put(fields.destination.1.bigEndian)
                        out.put(UInt32(0))
                        out.put(UInt8(0))
                        out.put(fields.tos)
                        out.put(fields.ttl)
                        out.put(UInt8(0))
                    }
                }
            case .setPorts(let ipProtocol, let source, let sourceMask, let destination, let destinationMask):
                let type =
                    ipProtocol == IPProtocol.tcp
                    ? OVS.Key.tcp : ipProtocol == IPProtocol.udp ? OVS.Key.udp : OVS.Key.sctp
                setMasked(type, into: &out) { out in
                    for value in [source & sourceMask, destination & destinationMask, sourceMask, destinationMask] {
                        out.put(value.bigEndian)
                    }
                }
            case .pushVLAN(let tpid, let tci):
                out.attribute(Number.pushVLAN, (tpid.bigEndian, (tci | 0x1000).bigEndian))
            case .popVLAN: out.flag(Number.popVLAN)
            // The kernel can't segment a truncated frame and drops it. So send it whole, or copies of large segments are lost.
            case .truncate: break
            case .metered(let meter, let nested):
                // A meter drops the packets over its limit. If more actions follow, it must work on a clone.
                let isLast = place == actions.count - 1
                let clone = isLast ? nil : out.beginNest(Number.clone)
                out.attribute(Number.meter, meter.value)
                encode(nested, upcallPort: upcallPort, into: &out)
                if let clone { out.endNest(clone) }
            case .sampled(let count, let nested):
                let nest = out.beginNest(Number.sample)
                out.attribute(1, UInt32.max / max(1, count))
                let list = out.beginNest(2)
                encode(nested, upcallPort: upcallPort, into: &out)
                out.endNest(list)
                out.endNest(nest)
            case .checkLength(let limit, let tooLong, let fits):
                let nest = out.beginNest(Number.checkLength)
                // The kernel's limit counts from the Ethernet header on.
                out.attribute(1, UInt16(clamping: limit + 14))
                let longer = out.beginNest(2)
                encode(tooLong, upcallPort: upcallPort, into: &out)
                out.endNest(longer)
                let shorter = out.beginNest(3)
                encode(fits, upcallPort: upcallPort, into: &out)
                out.endNest(shorter)
                out.endNest(nest)
            }
        }
    }

    private static func encode(_ header: TunnelHeader, into out: inout MessageBuffer) {
        if header.priority != 0 {
            let set = out.beginNest(Number.set)
            out.attribute(OVS.Key.priority, header.priority)
            out.endNest(set)
        }
        let set = out.beginNest(Number.set)
        let tunnel = out.beginNest(OVS.Key.tunnel)
        out.attribute(OVS.Tunnel.id, UInt64(header.id).bigEndian)
        out.attribute(OVS.Tunnel.ipv4Source, UInt32(truncatingIfNeeded: header.source.high >> 32).bigEndian)
        out.attribute(OVS.Tunnel.ipv4Destination, UInt32(truncatingIfNeeded: header.destination.high >> 32).bigEndian)
        out.attribute(OVS.Tunnel.tos, header.tos)
        out.attribute(OVS.Tunnel.ttl, header.ttl)
        out.endNest(tunnel)
        out.endNest(set)
    }

    private static func encode(_ step: TrackingStep, into out: inout MessageBuffer) {
        switch step {
        case .lookUp(let pass):
            track(in: pass.zone, into: &out) { if pass.kind == .reply { $0.flag(Conntrack.nat) } }
            out.attribute(Number.recirculate, pass.id)
        case .commit(let commit): track(in: commit.zone, into: &out) { encode(commit, into: &$0) }
        case .attempt(let zone):
            // A recirculation that isn't the last action works on a copy. Unlike a clone, it can fail without ending this list.
            out.attribute(Number.recirculate, TrackingPass(.commit, zone: zone).id)
            out.flag(Number.clearTracking)
            encode(.lookUp(TrackingPass(.verify, zone: zone)), into: &out)
        }
    }

    private static func track(in zone: UInt16, into out: inout MessageBuffer, _ body: (inout MessageBuffer) -> Void) {
        let nest = out.beginNest(Number.track)
        body(&out)
        if zone != 0 { out.attribute(Conntrack.zone, zone) }
        out.endNest(nest)
    }

    private static func encode(_ commit: TrackingCommit, into out: inout MessageBuffer) {
        let label = commit.label
        out.flag(Conntrack.commit)
        // If both ends open a connection at once, a request arrives for a client's entry, and must not change it.
        let mask = label.peer == 0 ? ConntrackEncoding.ownMask : ~ConntrackEncoding.loaded
        out.attribute(Conntrack.mark, (ConntrackEncoding.mark(label), mask))
        if label.isClient || label.edge != nil {
            out.attribute(Conntrack.labels, (ConntrackEncoding.labels(label), UInt64.max, UInt64.max))
        }
        // Listeners on the host get no events for tenants' connections.
        out.attribute(Conntrack.eventMask, UInt32(0))
        if TimeoutPolicy.areSupported.load(ordering: .relaxed) {
            TimeoutPolicy(label, isTCP: commit.isTCP).name(commit.family).utf8CString.withUnsafeBytes {
                out.attribute(Conntrack.timeout, bytes: $0)
            }
        }
        if commit.nat == .none { return }
        let nest = out.beginNest(Conntrack.nat)
        if case .destination(let address, let port) = commit.nat {
            out.flag(2)  // OVS_NAT_ATTR_DST
            address.bytes.withUnsafeBytes { out.attribute(3, bytes: $0) }  // IP_MIN
            out.attribute(5, port)  // PROTO_MIN
        } else {
            out.flag(1)  // OVS_NAT_ATTR_SRC
        }
        if case .source(let address, let ports) = commit.nat {
            address.bytes.withUnsafeBytes { out.attribute(3, bytes: $0) }  // IP_MIN
            out.attribute(5, ports.lowerBound)  // PROTO_MIN
            out.attribute(6, ports.upperBound)  // PROTO_MAX
        }
        out.endNest(nest)
    }

    private static func setMasked(_ key: UInt16, into out: inout MessageBuffer, _ body: (inout MessageBuffer) -> Void) {
        let nest = out.beginNest(Number.setMasked)
        let field = out.beginNest(key)
        body(&out)
        out.endNest(field)
        out.endNest(nest)
    }

    private static func put48(_ first: UInt64, _ second: UInt64, _ out: inout MessageBuffer) {
        let high = first << 16 | second >> 32
        out.put(high.bigEndian)
        out.put(UInt32(truncatingIfNeeded: second).bigEndian)
    }
}
