// SPDX-License-Identifier: Apache-2.0
import Wire

/// State of a member as seen by another. With equal incarnations, the higher value overrides the lower.
package enum MemberState: UInt8, Sendable, Comparable, CaseIterable {
    case alive = 1
    /// The member didn't answer a probe. It can still refute the suspicion.
    case suspect = 2
    /// The member didn't refute the suspicion in time.
    case dead = 3
    /// The member announced its shutdown.
    case left = 4

    package static func < (a: MemberState, b: MemberState) -> Bool { a.rawValue < b.rawValue }

    /// Name of the state in reports and logs.
    package var word: String {
        switch self {
        case .alive: "alive"
        case .suspect: "suspect"
        case .dead: "dead"
        case .left: "left"
        }
    }
}

/// Report on a member. A higher epoch (start count) overrides a lower one, then a higher incarnation a lower one.
package struct MemberUpdate: Sendable, Equatable {
    package var id: PeerID
    package var epoch: UInt64
    /// Counter that the member raises each time it refutes a suspicion.
    package var incarnation: UInt64
    package var state: MemberState
    /// The node that reported this. Each reporter of a suspicion counts once.
    package var from: PeerID
    /// The member's own data, at most ``MembershipMessage/metadataBytes``.
    package var metadata: [UInt8]

    package init(
        id: PeerID, epoch: UInt64, incarnation: UInt64, state: MemberState, from: PeerID, metadata: [UInt8] = []
    ) {
        self.id = id
        self.epoch = epoch
        self.incarnation = incarnation
        self.state = state
        self.from = from
        self.metadata = metadata
    }

    func overrides(_ known: MemberUpdate) -> Bool {
        (epoch, incarnation, state.rawValue) > (known.epoch, known.incarnation, known.state.rawValue)
    }
}

/// Message between members: a probe or a reply, with updates attached.
package struct MembershipMessage: Sendable, Equatable {
    /// Kind of probe or reply.
    package enum Kind: Sendable, Equatable {
        case ping
        /// Reply to a probe: the target is alive.
        case ack
        /// Request to probe another member.
        case pingFor(PeerID)
        /// Reply to ``pingFor(_:)``: the target hasn't answered. It also shows that the helper itself is alive.
        case noAnswer
    }
    /// Maximum number of updates in one message.
    package static let updatesAtMost = 12
    /// Maximum length of a member's metadata.
    package static let metadataBytes = 64

    package var kind: Kind
    package var number: UInt64
    package var updates: [MemberUpdate]

    package init(_ kind: Kind, number: UInt64, updates: [MemberUpdate] = []) {
        self.kind = kind
        self.number = number
        self.updates = updates
    }

    func encode(into out: inout ByteWriter) {
        switch kind {
        case .ping: out.number(UInt8(1))
        case .ack: out.number(UInt8(2))
        case .pingFor(let target):
            out.number(UInt8(3))
            out.number(target.value)
        case .noAnswer: out.number(UInt8(4))
        }
        out.count(number)
        out.list(Array(updates.prefix(MembershipMessage.updatesAtMost))) { out, update in
            out.number(update.id.value)
            out.count(update.epoch)
            out.count(update.incarnation)
            out.number(update.state.rawValue)
            out.number(update.from.value)
            out.data(Array(update.metadata.prefix(MembershipMessage.metadataBytes)))
        }
    }

    init(reading reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.number(UInt8.self) {
        case 1: kind = .ping
        case 2: kind = .ack
        case 3: kind = .pingFor(PeerID(try reader.number()))
        case 4: kind = .noAnswer
        default: throw MalformedBytes("an unknown membership message type")
        }
        number = try reader.longCount()
        updates = try reader.list { reader throws(MalformedBytes) in
            let id = PeerID(try reader.number())
            let epoch = try reader.longCount()
            let incarnation = try reader.longCount()
            guard let state = MemberState(rawValue: try reader.number()) else {
                throw MalformedBytes("an unknown member state")
            }
            let from = PeerID(try reader.number())
            let metadata = try reader.data()
            guard metadata.count <= MembershipMessage.metadataBytes else {
                throw MalformedBytes("member data that is too long")
            }
            return MemberUpdate(
                id: id, epoch: epoch, incarnation: incarnation, state: state, from: from, metadata: metadata)
        }
        guard updates.count <= MembershipMessage.updatesAtMost else { throw MalformedBytes("too many updates") }
    }
}
