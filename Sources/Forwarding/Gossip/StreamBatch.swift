// SPDX-License-Identifier: Apache-2.0
import Wire

/// Datagrams that one node sends another over TLS, because UDP may not get through.
package struct StreamBatch: Sendable, Equatable {
    /// Starts of the two nodes. Numbers in datagrams mean nothing to another run.
    package var senderEpoch: UInt64
    package var receiverEpoch: UInt64
    /// The sender's reception of the receiver's datagrams.
    package var reception: DatagramWatch.Reception
    /// Their frames, without headers and encryption.
    package var datagrams: [[UInt8]]

    package init(senderEpoch: UInt64, receiverEpoch: UInt64, reception: DatagramWatch.Reception, datagrams: [[UInt8]]) {
        self.senderEpoch = senderEpoch
        self.receiverEpoch = receiverEpoch
        self.reception = reception
        self.datagrams = datagrams
    }

    /// Further bytes are fields of a later version.
    package init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        senderEpoch = try reader.longCount()
        receiverEpoch = try reader.longCount()
        reception = DatagramWatch.Reception(rawValue: try reader.number()) ?? .doubtful
        datagrams = try reader.list { reader throws(MalformedBytes) in try reader.data() }
    }

    package var bytes: [UInt8] {
        var out = ByteWriter()
        out.count(senderEpoch)
        out.count(receiverEpoch)
        out.number(reception.rawValue)
        out.list(datagrams) { $0.data($1) }
        return out.bytes
    }
}
