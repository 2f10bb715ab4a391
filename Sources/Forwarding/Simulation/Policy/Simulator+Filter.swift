// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// The point at which a chain is evaluated.
struct FilterContext {
    /// Ports by which the packet enters and leaves the filtering device; -1: not known.
    var inPort: Int32
    var outPort: Int32
    var device: Tag
}

/// Result of a chain.
enum FilterDecision {
    case accept, drop, reject
    /// The chain ended, or a rule returned from it.
    case end
    /// The packet is to be translated to a target of the router.
    case translate(Int32)
}

/// Evaluates chains. Inbound chains of ports and devices apply when a packet enters the device, outbound ones when it leaves.
/// Those of routers apply before and after routing.
extension Simulator {
    /// Evaluates a chain. False: the packet was dropped, and the verdict has the reason.
    mutating func passes(_ chain: Int32, _ place: FilterContext, at port: Int32, _ packet: borrowing SimulatedPacket)
        -> Bool
    {
        if chain < 0 { return true }
        switch run(chain, place, 0) {
        case .accept, .end, .translate: return true
        case .drop:
            drop(.filtered, at: port)
            if isTracing { noteDenial(by: chain, at: port) }
            return false
        case .reject:
            drop(.filterRejected, at: port)
            if isTracing { noteDenial(by: chain, at: port) }
            reject(at: port, place, packet)
            return false
        }
    }

    /// Whether any entry of a list matches. The list has only conditions, and no actions.
    mutating func anyHolds(_ chain: ChainView, _ place: FilterContext) -> Bool {
        current.ruleSteps &+= chain.count
        guard chain.words > 0, current.ruleSteps <= maxRuleSteps else { return false }
        let bits = scratch + current.scratchTop
        for word in 0..<chain.words { bits[word] = ~0 }
        var read: UInt16 = 0
        for at in 0..<chain.count where bits[at / 64] >> UInt64(at % 64) & 1 == 1 {
            if holds(chain.entries[at], chain, place, &read, bits, at) { return true }
        }
        return false
    }

    /// Evaluates a chain's entries in order. A field is read only when the first entry that may still match needs it. The flow
    /// doesn't match fields that weren't read.
    mutating func run(_ index: Int32, _ place: FilterContext, _ depth: Int) -> FilterDecision {
        // Validation doesn't allow deeper jumps.
        guard depth <= Chain.depth, let chain = fabric.tables.policy.chains[Int(index)] else { return .end }
        depend(on: chain.tag)
        let words = chain.words
        guard words > 0 else { return .end }
        current.ruleSteps &+= words
        let bits = scratch + current.scratchTop
        current.scratchTop += words
        defer { current.scratchTop -= words }
        for word in 0..<words { bits[word] = ~0 }
        var read: UInt16 = 0
        var at = 0
        search: while at < chain.count {
            // Find the first entry that may still match.
            var word = at / 64
            var left = bits[word] & (~0 << UInt64(at % 64))
            while left == 0 {
                word += 1
                if word == words { break search }
                left = bits[word]
            }
            at = word * 64 + left.trailingZeroBitCount
            if at >= chain.count { break }
            current.ruleSteps &+= 1
            if current.ruleSteps > maxRuleSteps { return .drop }
            let entry = chain.entries[at]
            guard holds(entry, chain, place, &read, bits, at) else {
                bits[at / 64] &= ~(1 << UInt64(at % 64))
                continue
            }
            verdict.rules.append(RuleReference(chain: index, rule: entry.rule))
            if isTracing, verdict.rules.count <= Chain.rulesPerChain {
                noteRule(RuleReference(chain: index, rule: entry.rule))
            }
            switch entry.action {
            case .accept: return .accept
            case .drop: return .drop
            case .reject: return .reject
            case .translate: return .translate(entry.target)
            case .return: return .end
            case .continue: break
            case .log: verdict.logs.append(RuleReference(chain: index, rule: entry.rule))
            case .jump:
                let decision = run(entry.target, place, depth + 1)
                if case .end = decision { break }
                return decision
            }
            at += 1
        }
        return .end
    }

    /// Whether an entry matches. Each dimension is read once, and clears the bits of all entries that it rules out.
    @inline(__always)
    private mutating func holds(
        _ entry: ChainEntry, _ chain: ChainView, _ place: FilterContext, _ read: inout UInt16,
        _ bits: UnsafeMutablePointer<UInt64>, _ at: Int
    ) -> Bool {
        for offset in 0..<Int(entry.freeCount)
        where !holds(chain.extras[Int(entry.extraStart) + offset], chain, place) { return false }
        let wide = entry.dimensions & (1 &<< UInt16(truncatingIfNeeded: Dimension.firstNarrow.rawValue) &- 1)
        guard narrow(wide & ~read, chain, place, &read, bits, at) else { return false }
        for offset in Int(entry.freeCount)..<Int(entry.extraCount)
        where !holds(chain.extras[Int(entry.extraStart) + offset], chain, place) { return false }
        return narrow(entry.dimensions & ~read, chain, place, &read, bits, at)
    }

    /// Reads dimensions until one rules out the entry.
    @inline(__always)
    private mutating func narrow(
        _ dimensions: UInt16, _ chain: ChainView, _ place: FilterContext, _ read: inout UInt16,
        _ bits: UnsafeMutablePointer<UInt64>, _ at: Int
    ) -> Bool {
        var left = dimensions
        while left != 0 {
            let number = left.trailingZeroBitCount
            left &= left - 1
            read |= 1 &<< UInt16(truncatingIfNeeded: number)
            let row = chain.rows + row(number, chain, place) &* chain.words
            var word = at >> 6
            repeat {
                bits[word] &= row[word]
                word &+= 1
            } while word < chain.words
            if bits[at >> 6] &>> UInt64(truncatingIfNeeded: at) & 1 == 0 { return false }
        }
        return true
    }

    // MARK: - Fields

    /// The row that the packet falls into in a dimension. The flow then matches the bits that decided this.
    private mutating func row(_ number: Int, _ chain: ChainView, _ place: FilterContext) -> Int {
        let view = chain.dimensions[number]
        let isIP = key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6
        switch Dimension(rawValue: number) {
        case .etherType?: return view.values.firstRow + view.values.find(UInt64(key.etherType))
        case .vlan?:
            verdict.mask.include(.vlan)
            return view.values.firstRow + view.values.find(key.hasVLAN ? UInt64(key.vlanTCI & 0x0fff) : 0)
        case .ipProtocol?:
            guard isIP else { return view.absentRow }
            verdict.mask.include(.ipProtocol)
            return view.values.firstRow + view.values.find(UInt64(key.ipProtocol))
        case .fragment?:
            guard isIP else { return view.absentRow }
            verdict.mask.include(.ipFragment)
            return view.values.firstRow + view.values.find(UInt64(key.ipFragment))
        case .dscp?:
            guard isIP else { return view.absentRow }
            verdict.mask.bits.words[10] |= 0xfc << 8
            return view.values.firstRow + view.values.find(UInt64(key.ipTOS >> 2))
        case .destination?: return address(view, key.ipDestination, isIP, isSource: false)
        case .source?: return address(view, sourceInRules, isIP, isSource: true)
        case .destinationPort?:
            guard hasReadablePorts else { return view.absentRow }
            return port(view, key.destinationPort, shift: 16)
        case .sourcePort?:
            guard hasReadablePorts else { return view.absentRow }
            return port(view, key.sourcePort, shift: 0)
        case .icmp?:
            guard isIP, readsTransport(isICMP: true) else { return view.absentRow }
            verdict.mask.include(.sourcePort)
            verdict.mask.include(.destinationPort)
            return view.values.firstRow + view.values.find(UInt64(key.sourcePort << 8 | key.destinationPort & 0xff))
        case .tcpFlags?:
            guard isIP, readsTransport(isICMP: false), key.ipProtocol == IPProtocol.tcp else { return view.absentRow }
            verdict.mask.bits.words[9] |= UInt64(chain.flagsMask) << 48
            return view.values.firstRow + view.values.find(UInt64(key.tcpFlags & chain.flagsMask))
        case .state?:
            guard isIP else { return view.absentRow }
            return view.values.firstRow + view.values.find(UInt64(connectionClass(place).rawValue))
        case nil: return view.absentRow
        }
    }

    /// Whether the packet has a transport header of this kind. That depends on the protocol and on the fragment type.
    @inline(__always)
    private mutating func readsTransport(isICMP: Bool) -> Bool {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard key.ipFragment != FragmentKind.later else { return false }
        if !isICMP { return true }
        return key.ipProtocol == (key.etherType == EtherType.ipv4 ? IPProtocol.icmp : IPProtocol.icmpv6)
    }

    private var hasReadablePorts: Bool {
        mutating get {
            guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else { return false }
            return readsTransport(isICMP: false) && hasPorts
        }
    }

    private mutating func address(_ view: DimensionView, _ address: IPAddress, _ isIP: Bool, isSource: Bool) -> Int {
        guard isIP else { return view.absentRow }
        let index: Int
        let bits: Int
        let first: Int
        if address.family == .ipv4 {
            index = view.values.find(address.high)
            bits = rounded(view.values.bits4(address.high, index), 32)
            first = view.values.firstRow
        } else {
            index = view.wide.find((address.high, address.low))
            bits = rounded(view.wide.bits6((address.high, address.low), index), 128)
            first = view.wide.firstRow
        }
        if isSource { verdict.mask.includeSource(prefix: bits) } else { verdict.mask.includeDestination(prefix: bits) }
        return first + index
    }

    /// The row of a TCP, UDP or SCTP port.
    private mutating func port(_ view: DimensionView, _ value: UInt16, shift: UInt64) -> Int {
        let index = view.values.find(UInt64(value))
        includePort(bits: view.values.bits(UInt64(value), index, width: 16), shift: shift)
        return view.values.firstRow + index
    }

    /// Whether a port of the packet is in a range. The flow matches only the bits that decide this.
    mutating func readPort(_ port: UInt16, isSource: Bool, in range: PortRange) -> Bool {
        func bits(apartFrom other: UInt16) -> Int { (port ^ other).leadingZeroBitCount + 1 }
        let count =
            range.contains(port)
            ? max(
                range.first == 0 ? 0 : bits(apartFrom: range.first - 1),
                range.last == .max ? 0 : bits(apartFrom: range.last + 1))
            : bits(apartFrom: port < range.first ? range.first : range.last)
        includePort(bits: count, shift: isSource ? 0 : 16)
        return range.contains(port)
    }

    /// Matches the first 1, 4, 8, 12 or 16 bits of a port, so that masks stay few. One bit covers all ephemeral ports.
    @inline(__always)
    private mutating func includePort(bits: Int, shift: UInt64) {
        let rounded = bits == 1 ? 1 : (bits + 3) & ~3
        verdict.mask.bits.words[15] |= (0xffff << UInt64(16 - rounded) & 0xffff) << shift
    }

    // MARK: - Conditions of single entries

    private mutating func holds(_ extra: ChainExtra, _ chain: ChainView, _ place: FilterContext) -> Bool {
        switch extra.kind {
        case .inPort: return isOne(place.inPort, extra, chain)
        case .outPort: return isOne(place.outPort, extra, chain)
        case .inGroup: return isMember(place.inPort, extra)
        case .outGroup: return isMember(place.outPort, extra)
        case .ingressGroup: return isMember(current.ingressPort, extra)
        case .samePort, .sameHost:
            guard current.ingressPort >= 0, place.outPort >= 0 else { return extra.whenAbsent }
            let (sender, receiver) = (portRecords[Int(current.ingressPort)], portRecords[Int(place.outPort)])
            depend(on: receiver.tag)
            let isSame =
                extra.kind == .samePort
                ? current.ingressPort == place.outPort : sender.host >= 0 && sender.host == receiver.host
            return isSame != extra.isInverted
        case .traversed:
            var found = false
            for index in 0..<current.traversedCount
            where traversed[index] == extra.value || traversed[index] == extra.mask {
                found = true
            }
            return found != extra.isInverted
        case .sourceMAC:
            verdict.mask.bits.words[8] |= extra.mask
            return (key.etherSource.bits & extra.mask == extra.value) != extra.isInverted
        case .destinationMAC:
            verdict.mask.bits.words[7] |= extra.mask
            return (key.etherDestination.bits & extra.mask == extra.value) != extra.isInverted
        case .sourceGroup: return isInGroup(extra, isSource: true)
        case .destinationGroup: return isInGroup(extra, isSource: false)
        case .domains: return wasResolved(extra, chain, place)
        }
    }

    private mutating func isOne(_ port: Int32, _ extra: ChainExtra, _ chain: ChainView) -> Bool {
        guard port >= 0 else { return extra.whenAbsent }
        let tag = portRecords[Int(port)].tag.bits
        let low = (Int(extra.value)..<Int(extra.value + extra.mask)).partitionPoint { chain.tags[$0] < tag }
        let found = low < Int(extra.value + extra.mask) && chain.tags[low] == tag
        return found != extra.isInverted
    }

    /// Whether a port is in a group. The verdict depends on the port's tag, which covers its groups.
    private mutating func isMember(_ port: Int32, _ extra: ChainExtra) -> Bool {
        port < 0 ? extra.whenAbsent : isMember(port, of: extra.value) != extra.isInverted
    }

    @inline(__always)
    mutating func isMember(_ port: Int32, of group: UInt64) -> Bool {
        let record = portRecords[Int(port)]
        for offset in 0..<Int(record.groupCount)
        where fabric.tables.portGroups[Int(record.groupStart) + offset] == group { return true }
        return false
    }

    private mutating func isInGroup(_ extra: ChainExtra, isSource: Bool) -> Bool {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6, extra.reference >= 0 else {
            return extra.whenAbsent
        }
        let group = fabric.tables.policy.groups[Int(extra.reference)]
        depend(on: group.tag)
        let address = isSource ? sourceInRules : key.ipDestination
        let isMember: Bool
        let bits: Int
        if address.family == .ipv4 {
            let index = group.ipv4.find(address.high)
            isMember = (index % 2 == 0) == group.ipv4BeginsWithMembers
            bits = rounded(group.ipv4.bits4(address.high, index), 32)
        } else {
            let index = group.ipv6.find((address.high, address.low))
            isMember = (index % 2 == 0) == group.ipv6BeginsWithMembers
            bits = rounded(group.ipv6.bits6((address.high, address.low), index), 128)
        }
        if isSource { verdict.mask.includeSource(prefix: bits) } else { verdict.mask.includeDestination(prefix: bits) }
        if isMember, bits == address.family.width {
            depend(on: .member(address, of: group.tag))
        } else {
            depend(on: bits >= 8 ? .members(near: address, of: group.tag) : .members(of: group.tag))
        }
        return isMember != extra.isInverted
    }

    mutating func noteRule(_ reference: RuleReference) {
        guard let name = fabric.name(of: reference) else { return }
        let (path, text) = (name.listName.path, "\(name.rule): \(name.text)")
        switch name.listName.kind {
        case .securityGroup: noteDevice("group", path, text)
        case .chain: verdict.trace.append(TraceLine(stage: "rule", object: "\(path)", text: text, rule: name.rule))
        case .nat, .vip: noteDevice("rule", path, "\(name.listName.kind.rawValue) \(text)")
        }
    }
}
