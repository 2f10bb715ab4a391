// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A port of a host's own addresses that leads to one of its machines.
package struct PublishedPort: Record {
    /// The protocols that have ports.
    package enum Transport: String, Sendable, CaseIterable { case tcp, udp, sctp }

    package var transport = Transport.tcp
    /// `nil`: all addresses of the host.
    package var address: IPAddress?
    package var port: UInt16 = 0
    package var target: UInt16 = 0

    package static let blank = PublishedPort()
    package static let fields: [Field] = [
        Field("protocol", \.transport, .choice, "IP protocol").always(),
        Field("address", \.address, .optional(.address), "Address of the host").usually("all"),
        Field("port", \.port, .number(1...65_535), "Port of the host").required(),
        Field("target", \.target, .number(1...65_535), "Port of the machine").required(),
    ]
}
