// SPDX-License-Identifier: Apache-2.0

/// One step of a packet with `nftrace` set, as `nft monitor trace` would show it.
package struct NFTraceEvent: Sendable {
    /// The same for all events of a packet in one base chain.
    package private(set) var packetID: UInt32 = 0
    package private(set) var table: NFTables.Table
    package private(set) var chain = ""
    /// `nil` for the chain's policy.
    package private(set) var ruleHandle: UInt64?
    package private(set) var isDrop = false
    /// Only the first event of a base chain has the header and the interface.
    package private(set) var networkHeader: [UInt8] = []
    package private(set) var outputLink: Int32?

    /// Opens a socket that receives these events.
    package static func subscribe() throws -> NetlinkSocket {
        let socket = try NFTables().socket
        socket.setReceiveBuffer(1 << 20)
        try socket.join(group: 9)  // NFNLGRP_NFTRACE
        return socket
    }

    package init?(_ reader: NetlinkReader) {
        guard let family = reader.payload.first.flatMap(NFTables.Family.init) else { return nil }
        table = NFTables.Table(family, "")
        // NFTA_TRACE_*. The upper bits of NF_DROP may have an errno.
        reader.forEachAttribute(from: 4) { type, value in
            switch type {
            case 1: table.name = value.text
            case 2: chain = value.text
            case 3: ruleHandle = value.number().map(UInt64.init(bigEndian:))
            case 5: NetlinkReader.forEachAttribute(value) { if $0 == 1 { isDrop = $1.last == 0 } }
            case 6: packetID = value.number() ?? 0
            case 8: networkHeader = Array(value)
            case 12: outputLink = value.number().map(Int32.init(bigEndian:))
            case 16: isDrop = value.last == 0
            default: break
            }
        }
    }
}
