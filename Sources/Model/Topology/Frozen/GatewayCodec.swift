// SPDX-License-Identifier: Apache-2.0
import Wire

extension ByteWriter {
    mutating func speaker(_ speaker: EVPNSpeaker) {
        number(speaker.system)
        list(speaker.peers) { out, peer in
            out.number(peer.address.bits)
            out.number(peer.system)
        }
    }
}

extension ByteReader {
    mutating func evpnSpeaker() throws(MalformedBytes) -> EVPNSpeaker {
        var speaker = EVPNSpeaker(system: try number())
        speaker.peers = try list { reader throws(MalformedBytes) in
            EVPNSpeaker.Peer(IPv4Address(bits: try reader.number()), system: try reader.number())
        }
        return speaker
    }
}

extension ByteWriter {
    mutating func speaker(_ speaker: BGPSpeaker, format: UInt8) {
        number(speaker.system)
        optional(speaker.identifier) { $0.number($1.bits) }
        list(speaker.announced) { out, one in
            out.prefix(one.prefix)
            out.number(UInt8(Announcement.Form.allCases.firstIndex(of: one.form) ?? 0))
        }
        number(speaker.maxPaths)
        flag(speaker.prefersNear)
        number(speaker.patience)
        if format > 12 { number(speaker.leaderless) }
    }

    mutating func uplink(_ uplink: Uplink, format: UInt8) {
        list(uplink.peers) { $0.peer($1) }
        optional(uplink.snippet) { $0.text($1) }
        if format > 10 { number(UInt8(Uplink.Daemon.allCases.firstIndex(of: uplink.daemon) ?? 0)) }
    }

    private mutating func peer(_ peer: BGPPeer) {
        address(peer.address)
        number(peer.system)
        flag(peer.isFar)
        optional(peer.password) { $0.text($1) }
        number(peer.hold)
        optional(peer.liveness) { out, liveness in
            out.number(liveness.interval)
            out.number(liveness.count)
        }
        flag(peer.restartsGracefully)
        for matches in [peer.accepted, peer.refused, peer.told] {
            list(matches) { out, match in
                out.prefix(match.prefix)
                out.number(UInt8(match.lengths.lowerBound))
                out.number(UInt8(match.lengths.upperBound))
            }
        }
        optional(peer.limit) { $0.number($1) }
        number(peer.preference)
        number(peer.prepend)
        optional(peer.metric) { $0.number($1) }
        list(peer.communities) { out, community in
            out.number(community.system)
            out.number(community.value)
            out.optional(community.detail) { $0.number($1) }
        }
    }
}

extension ByteReader {
    mutating func speaker(format: UInt8) throws(MalformedBytes) -> BGPSpeaker {
        var speaker = BGPSpeaker(system: try number())
        speaker.identifier = try flag() ? IPv4Address(bits: try number()) : nil
        speaker.announced = try list { reader throws(MalformedBytes) in
            let prefix = try reader.prefix()
            let form: UInt8 = try reader.number()
            guard Announcement.Form.allCases.indices.contains(Int(form)) else {
                throw MalformedBytes("an announcement of form \(form), which a later version wrote")
            }
            return Announcement(prefix, Announcement.Form.allCases[Int(form)])
        }
        speaker.maxPaths = try number()
        speaker.prefersNear = try flag()
        speaker.patience = try number()
        if format > 12 { speaker.leaderless = try number() }
        return speaker
    }

    mutating func uplink(format: UInt8) throws(MalformedBytes) -> Uplink {
        var uplink = Uplink()
        uplink.peers = try list { reader throws(MalformedBytes) in try reader.peer() }
        uplink.snippet = try flag() ? try text() : nil
        if format > 10 {
            let daemon: UInt8 = try number()
            guard Uplink.Daemon.allCases.indices.contains(Int(daemon)) else {
                throw MalformedBytes("an uplink of daemon \(daemon), which a later version wrote")
            }
            uplink.daemon = Uplink.Daemon.allCases[Int(daemon)]
        }
        return uplink
    }

    private mutating func peer() throws(MalformedBytes) -> BGPPeer {
        var peer = BGPPeer(try address(), system: try number())
        peer.isFar = try flag()
        peer.password = try flag() ? try text() : nil
        peer.hold = try number()
        peer.liveness = nil
        if try flag() {
            var liveness = BGPPeer.Liveness()
            liveness.interval = try number()
            liveness.count = try number()
            peer.liveness = liveness
        }
        peer.restartsGracefully = try flag()
        peer.accepted = try matches()
        peer.refused = try matches()
        peer.told = try matches()
        peer.limit = try flag() ? try number() : nil
        peer.preference = try number()
        peer.prepend = try number()
        peer.metric = try flag() ? try number() : nil
        peer.communities = try list { reader throws(MalformedBytes) in
            var community = BGPCommunity(system: try reader.number(), value: try reader.number())
            community.detail = try reader.flag() ? try reader.number() : nil
            return community
        }
        return peer
    }

    private mutating func matches() throws(MalformedBytes) -> [PrefixMatch] {
        try list { reader throws(MalformedBytes) in
            let prefix = try reader.prefix()
            let (low, high) = (Int(try reader.number(UInt8.self)), Int(try reader.number(UInt8.self)))
            guard prefix.length <= low, low <= high, high <= prefix.family.width else {
                throw MalformedBytes("an invalid range of prefix lengths")
            }
            return PrefixMatch(prefix, low...high)
        }
    }
}
