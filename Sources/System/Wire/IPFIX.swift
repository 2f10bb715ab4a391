// SPDX-License-Identifier: Apache-2.0

/// Messages of IPFIX (RFC 7011): templates, records of flows, and options that describe their sampling.
package enum IPFIX {
    /// Information elements by number (IANA "IPFIX Information Elements").
    package enum Element: UInt16, Sendable, CaseIterable {
        /// Layer 3 bytes of the sampled packets. Collectors multiply by the sampling interval.
        case octetDeltaCount = 1
        /// Sampled packets.
        case packetDeltaCount = 2
        case protocolIdentifier = 4
        /// TOS or traffic class.
        case ipClassOfService = 5
        case tcpControlBits = 6
        case sourceTransportPort = 7
        case sourceIPv4Address = 8
        /// Number of the ingress port; 0 for packets that virtual devices create.
        case ingressInterface = 10
        case destinationTransportPort = 11
        case destinationIPv4Address = 12
        /// Number of the egress port; 0 if the packets had none or several.
        case egressInterface = 14
        case sourceIPv6Address = 27
        case destinationIPv6Address = 28
        /// Type and code of ICMP.
        case icmpTypeCodeIPv4 = 32
        /// One packet in this many was sampled.
        case samplingInterval = 34
        case sourceMacAddress = 56
        /// VLAN; 0: none.
        case vlanId = 58
        case destinationMacAddress = 80
        /// Name of a port. Records have two of these elements: ingress first, then egress.
        case interfaceName = 82
        /// Whether the packets were forwarded or dropped, and why (RFC 7270 section 4.12).
        case forwardingStatus = 89
        /// Reason for sending the record: 1 idle, 2 still active, 3 end of the flow, 4 forced, 5 lack of resources.
        case flowEndReason = 136
        /// Type and code of ICMPv6.
        case icmpTypeCodeIPv6 = 139
        /// The domain that an options record describes.
        case observationDomainId = 149
        case flowStartMilliseconds = 152
        case flowEndMilliseconds = 153
        /// Name of the tenant.
        case vrfName = 236
        case ethernetType = 256
        /// Name of the domain: the mirror's path.
        case observationDomainName = 300
        /// Sampling method; 4: uniform probabilistic (RFC 5477).
        case selectorAlgorithm = 304
        case samplingProbability = 311

        /// Length in bytes; `nil`: variable.
        package var length: UInt16? {
            switch self {
            case .protocolIdentifier, .ipClassOfService, .forwardingStatus, .flowEndReason: 1
            case .tcpControlBits, .sourceTransportPort, .destinationTransportPort, .icmpTypeCodeIPv4,
                .icmpTypeCodeIPv6, .vlanId, .ethernetType, .selectorAlgorithm:
                2
            case .sourceIPv4Address, .destinationIPv4Address, .ingressInterface, .egressInterface, .samplingInterval,
                .observationDomainId:
                4
            case .sourceMacAddress, .destinationMacAddress: 6
            case .octetDeltaCount, .packetDeltaCount, .flowStartMilliseconds, .flowEndMilliseconds,
                .samplingProbability:
                8
            case .sourceIPv6Address, .destinationIPv6Address: 16
            case .interfaceName, .vrfName, .observationDomainName: nil
            }
        }
    }

    /// The elements of each kind of record, in order.
    package enum Template: UInt16, Sendable, CaseIterable {
        /// Flows of IPv4.
        case ipv4 = 256
        /// Flows of IPv6.
        case ipv6 = 257
        /// Flows that aren't IP.
        case other = 258
        /// Options record: how packets of the domain are sampled.
        ///
        /// Every element has a fixed length: nfcapd and pmacct find the rate by adding up lengths of the template.
        /// After a name they would take its letters for the rate.
        case sampling = 259
        /// Options record: name of the domain.
        case domain = 260

        private static let common: [Element] = [
            .flowStartMilliseconds, .flowEndMilliseconds, .packetDeltaCount, .octetDeltaCount, .ingressInterface,
            .egressInterface, .sourceMacAddress, .destinationMacAddress, .ethernetType, .vlanId, .forwardingStatus,
            .flowEndReason,
        ]
        private static let names: [Element] = [.vrfName, .interfaceName, .interfaceName]
        private static let transport: [Element] = [
            .protocolIdentifier, .ipClassOfService, .sourceTransportPort, .destinationTransportPort, .tcpControlBits,
        ]

        package var elements: [Element] {
            switch self {
            case .ipv4:
                Template.common + [.sourceIPv4Address, .destinationIPv4Address] + Template.transport
                    + [.icmpTypeCodeIPv4] + Template.names
            case .ipv6:
                Template.common + [.sourceIPv6Address, .destinationIPv6Address] + Template.transport
                    + [.icmpTypeCodeIPv6] + Template.names
            case .other: Template.common + Template.names
            case .sampling: [.observationDomainId, .selectorAlgorithm, .samplingProbability, .samplingInterval]
            case .domain: [.observationDomainId, .observationDomainName]
            }
        }
        /// Number of leading elements that name the subject of an options record; 0 for flows.
        var scopeCount: UInt16 { self == .sampling || self == .domain ? 1 : 0 }

        /// The template record that announces it (RFC 7011 section 3.4).
        var announcement: [UInt8] {
            var out: [UInt8] = []
            out.append(network: rawValue)
            out.append(network: UInt16(elements.count))
            if scopeCount > 0 { out.append(network: scopeCount) }
            for element in elements {
                out.append(network: element.rawValue)
                out.append(network: element.length ?? 0xffff)
            }
            return out
        }
    }

    /// The contents of one flow record.
    package struct Flow: Sendable {
        package var key: FlowKey
        /// First and last packet, milliseconds since 1970.
        package var start: UInt64 = 0
        package var end: UInt64 = 0
        /// Sampled packets and their layer 3 bytes.
        package var packets: UInt64 = 0
        package var bytes: UInt64 = 0
        /// One packet in this many was sampled.
        package var sample: UInt32 = 1
        package var tcpFlags: UInt16 = 0
        /// Numbers of the ingress and egress ports: their tunnel keys; 0: none.
        package var ingress: UInt32 = 0
        package var egress: UInt32 = 0
        /// Names of both ports and of the tenant.
        package var ingressName = ""
        package var egressName = ""
        package var tenant = ""
        /// `forwardingStatus`: 64 forwarded, 128 and more dropped.
        package var status: UInt8 = 64
        /// See ``Element/flowEndReason``.
        package var reason: UInt8 = 1

        package init(key: FlowKey) { self.key = key }

        var template: Template {
            key.etherType == EtherType.ipv4 ? .ipv4 : key.etherType == EtherType.ipv6 ? .ipv6 : .other
        }

        func write(into out: inout [UInt8]) {
            var names = [ingressName, egressName]
            let isICMP = key.ipProtocol == IPProtocol.icmp || key.ipProtocol == IPProtocol.icmpv6
            let isFragment = key.ipFragment == FragmentKind.later
            let (source, destination) = isFragment ? (0, 0) : (key.sourcePort, key.destinationPort)
            for element in template.elements {
                switch element {
                case .flowStartMilliseconds: out.append(network: start)
                case .flowEndMilliseconds: out.append(network: end)
                case .packetDeltaCount: out.append(network: packets)
                case .octetDeltaCount: out.append(network: bytes)
                case .ingressInterface: out.append(network: ingress)
                case .egressInterface: out.append(network: egress)
                case .sourceMacAddress: out.append(mac: key.etherSource)
                case .destinationMacAddress: out.append(mac: key.etherDestination)
                case .ethernetType: out.append(network: key.etherType)
                case .vlanId: out.append(network: key.hasVLAN ? key.vlanTCI & 0x0fff : 0)
                case .forwardingStatus: out.append(status)
                case .flowEndReason: out.append(reason)
                case .sourceIPv4Address: out.append(network: UInt32(truncatingIfNeeded: key.ipSource.high >> 32))
                case .destinationIPv4Address:
                    out.append(network: UInt32(truncatingIfNeeded: key.ipDestination.high >> 32))
                case .sourceIPv6Address:
                    out.append(network: key.ipSource.high)
                    out.append(network: key.ipSource.low)
                case .destinationIPv6Address:
                    out.append(network: key.ipDestination.high)
                    out.append(network: key.ipDestination.low)
                case .protocolIdentifier: out.append(key.ipProtocol)
                case .ipClassOfService: out.append(key.ipTOS)
                case .sourceTransportPort: out.append(network: isICMP ? 0 : source)
                case .destinationTransportPort: out.append(network: isICMP ? 0 : destination)
                case .tcpControlBits: out.append(network: tcpFlags)
                case .icmpTypeCodeIPv4, .icmpTypeCodeIPv6:
                    out.append(network: isICMP ? source << 8 | destination & 0xff : 0)
                case .vrfName: out.append(variable: tenant)
                case .interfaceName: out.append(variable: names.removeFirst())
                // Flow templates have no other elements.
                default: preconditionFailure("no template of flows has \(element)")
                }
            }
        }
    }
}

extension [UInt8] {
    /// Appends the length of a string, then the string, cut to 254 bytes (RFC 7011 section 7).
    mutating func append(variable text: String) {
        let bytes = text.utf8.prefix(254)
        append(UInt8(bytes.count))
        self += bytes
    }
}
