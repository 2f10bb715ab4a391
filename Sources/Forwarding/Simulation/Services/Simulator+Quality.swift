// SPDX-License-Identifier: Apache-2.0
import Wire

/// DSCP marks.
extension Simulator {
    /// Sets the DSCP of a packet from a machine (RFC 2474). The machine's ECN bits stay (RFC 3168).
    mutating func mark(_ dscp: UInt8, _ index: Int32) {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else { return }
        if isTracing { note("qos", Int(index), "marked with DSCP \(dscp)") }
        key.ipTOS = dscp << 2 | key.ipTOS & 3
        written.include(.ipDSCP)
        headerChanged()
    }
}

extension Verdict.Header {
    /// Traffic class of the tunnel's header: the DSCP that the packet was marked with, or 0.
    package var tunnelTOS: UInt8 {
        var dscp = FlowMask()
        dscp.include(.ipDSCP)
        let isMarked = written.bits.words[10] & dscp.bits.words[10] != 0
        return isMarked ? key.ipTOS & 0xfc : 0
    }
}
