// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Wire

/// A unit of data between nodes: a length of four bytes, a kind, and the fields of the kind.
enum PeerFrame: Sendable {
    /// Identifies the sender. The first frame of each connection.
    case hello(Hello)
    /// Accepts or refuses the sender of a hello.
    case welcome(Welcome)
    /// A message of the consensus.
    case message([UInt8])
    /// A command for the leader. The sender chooses the number.
    case proposal(number: UInt64, [UInt8])
    /// The leader refused a proposal.
    case refusal(number: UInt64, Refusal)
    /// A request to the node itself.
    case request(number: UInt64, method: UInt8, [UInt8])
    case response(number: UInt64, isFailure: Bool, [UInt8])
    case ping
    case pong
    /// A frame of a later version, which is ignored.
    case unknown(UInt8)

    /// The sender of a connection, and its purpose.
    struct Hello: Sendable, Equatable {
        static let version: UInt8 = 1
        /// The sender's cluster.
        var cluster: String
        var from: NodeID
        /// The intended receiver.
        var to: NodeID
        /// The number of the sender's current start. It grows with each start.
        var epoch: UInt64
        /// A random number for the sender's current run.
        var run: UInt64
        /// The lane of this connection.
        var lane: Lane
        /// Version of the sender's program.
        var program: String
        /// The address where the sender listens, as `address:port`. The receiver uses it while it knows no other.
        var address: String
        /// Whether the sender's disk has the number of this start.
        var isStored = true
        /// Whether this run has had no leader yet, so that the cluster's state can't have its number from it.
        var isFresh = false
    }

    /// Two connections lead to each node, so that urgent frames never wait behind large ones.
    enum Lane: UInt8, Sendable, CaseIterable {
        case urgent = 0
        /// Entries, snapshots, proposals, requests.
        case bulk = 1
    }

    /// The answer to a hello.
    struct Welcome: Sendable, Equatable {
        /// The reason for a refusal; empty if the sender is accepted.
        var refusal: String
        /// The random number of the answering node's run.
        var run: UInt64
        /// The address that the connection came from.
        var source: String
    }

    func encode(into buffer: inout ByteBuffer) {
        var out = ByteWriter()
        switch self {
        case .hello(let hello):
            out.number(UInt8(1))
            out.number(Hello.version)
            out.text(hello.cluster)
            out.number(hello.from.value)
            out.number(hello.to.value)
            out.count(hello.epoch)
            out.number(hello.run)
            out.number(hello.lane.rawValue)
            out.text(hello.program)
            out.text(hello.address)
            out.flag(hello.isStored)
            out.flag(hello.isFresh)
        case .welcome(let welcome):
            out.number(UInt8(2))
            out.text(welcome.refusal)
            out.number(welcome.run)
            out.text(welcome.source)
        case .message(let bytes):
            out.number(UInt8(3))
            out.raw(bytes)
        case .proposal(let number, let bytes):
            out.number(UInt8(4))
            out.number(number)
            out.raw(bytes)
        case .refusal(let number, let refusal):
            out.number(UInt8(5))
            out.number(number)
            let (code, leader) = refusal.code
            out.number(code)
            out.number(leader)
        case .request(let number, let method, let bytes):
            out.number(UInt8(6))
            out.number(number)
            out.number(method)
            out.raw(bytes)
        case .response(let number, let isFailure, let bytes):
            out.number(UInt8(7))
            out.number(number)
            out.flag(isFailure)
            out.raw(bytes)
        case .ping: out.number(UInt8(8))
        case .pong: out.number(UInt8(9))
        case .unknown(let code): out.number(code)
        }
        buffer.writeInteger(UInt32(out.bytes.count))
        buffer.writeBytes(out.bytes)
    }

    init(decoding bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        switch try reader.number(UInt8.self) {
        case 1:
            let version: UInt8 = try reader.number()
            guard version == Hello.version else {
                throw MalformedBytes("a hello of version \(version); this version speaks \(Hello.version)")
            }
            let cluster = try reader.text()
            let (from, to) = (NodeID(try reader.number()), NodeID(try reader.number()))
            let (epoch, run) = (try reader.longCount(), try reader.number(UInt64.self))
            guard let lane = Lane(rawValue: try reader.number()) else { throw MalformedBytes("an unknown lane") }
            // The oldest versions send no flags. Their hello must still decode, so that the refusal can name the remedy.
            self = .hello(
                Hello(
                    cluster: cluster, from: from, to: to, epoch: epoch, run: run, lane: lane,
                    program: try reader.text(), address: try reader.text(),
                    isStored: reader.isAtEnd ? true : try reader.flag(),
                    isFresh: reader.isAtEnd ? false : try reader.flag()))
            // A later version may add fields.
            return
        case 2:
            self = .welcome(Welcome(refusal: try reader.text(), run: try reader.number(), source: try reader.text()))
            return
        case 3: self = .message(try reader.raw(reader.left))
        case 4: self = .proposal(number: try reader.number(), try reader.raw(reader.left))
        case 5:
            let number: UInt64 = try reader.number()
            self = .refusal(number: number, try Refusal(code: try reader.number(), leader: try reader.number()))
        case 6:
            self = .request(
                number: try reader.number(), method: try reader.number(), try reader.raw(reader.left))
        case 7:
            self = .response(
                number: try reader.number(), isFailure: try reader.flag(), try reader.raw(reader.left))
        case 8: self = .ping
        case 9: self = .pong
        case let code:
            self = .unknown(code)
            return
        }
        try reader.finish()
    }
}

extension Refusal {
    fileprivate var code: (UInt8, UInt64) {
        switch self {
        case .notLeader(let leader): (1, leader?.value ?? 0)
        case .busy: (2, 0)
        case .transferring: (3, 0)
        case .changing: (4, 0)
        case .noVoters: (5, 0)
        case .notVoter: (6, 0)
        case .stopped: (7, 0)
        case .unsupportedCommand: (8, 0)
        case .forbidden: (9, 0)
        }
    }

    fileprivate init(code: UInt8, leader: UInt64) throws(MalformedBytes) {
        switch code {
        case 1: self = .notLeader(leader == 0 ? nil : NodeID(leader))
        case 2: self = .busy
        case 3: self = .transferring
        case 4: self = .changing
        case 5: self = .noVoters
        case 6: self = .notVoter
        case 7: self = .stopped
        case 8: self = .unsupportedCommand
        case 9: self = .forbidden
        default: throw MalformedBytes("an unknown refusal")
        }
    }
}

/// Splits the received bytes into frames. An empty or too long frame ends the connection.
final class FrameDecoder: ByteToMessageDecoder {
    typealias InboundOut = PeerFrame

    private var limit = StoreLimits.helloBytes

    /// Allows larger frames, once the two nodes know each other.
    func trust() { limit = StoreLimits.frameBytes }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        guard let length = buffer.getInteger(at: buffer.readerIndex, as: UInt32.self) else { return .needMoreData }
        guard length > 0, length <= limit else { throw MalformedBytes("a frame of \(length) bytes") }
        guard buffer.readableBytes >= 4 + Int(length) else { return .needMoreData }
        buffer.moveReaderIndex(forwardBy: 4)
        guard let bytes = buffer.readBytes(length: Int(length)) else { return .needMoreData }
        context.fireChannelRead(wrapInboundOut(try PeerFrame(decoding: bytes)))
        return .continue
    }

    func decodeLast(context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool) throws -> DecodingState {
        try decode(context: context, buffer: &buffer)
    }
}
