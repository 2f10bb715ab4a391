// SPDX-License-Identifier: Apache-2.0

extension [Action] {
    /// Largest number of actions in one list. The kernel takes lists of at most 64 KiB, which are 1,092 copies into tunnels, of two
    /// actions each. A broadcast to a bridge whose ports have security groups may need more.
    static var most: Int { 1600 }

    /// Length of the longest list, nested ones included. Only the last action may nest a long list.
    private var longest: Int {
        switch last {
        case .checkLength(_, _, let nested), .metered(_, let nested): Swift.max(count, nested.longest)
        default: count
        }
    }

    /// Splits the list. Each piece applies to the packet as it came in; together they do the same as the whole list.
    func pieces(of most: Int = Self.most) -> [[Action]] {
        guard longest > most else { return [self] }
        switch last {
        case .checkLength(let limit, let tooLong, let fits) where fits.longest > most:
            return fits.pieces(of: most).enumerated().map { place, piece in
                // Only the first piece answers packets that are too long, so that they are answered once.
                dropLast() + [.checkLength(limit: limit, tooLong: place == 0 ? tooLong : [], fits: piece)]
            }
        case .metered(let meter, let nested) where nested.longest > most:
            return nested.pieces(of: most).map { dropLast() + [.metered(meter, $0)] }
        default: break
        }
        var pieces: [[Action]] = []
        // Changes to the packet so far. Each later piece begins by repeating them.
        var changes: [Action] = []
        var piece: [Action] = []
        for action in self {
            piece.append(action)
            switch action {
            case .setEthernet, .setIPv4, .setIPv6, .setPorts, .pushVLAN, .popVLAN: changes.append(action)
            // Tunnel headers and lengths apply to the next output: don't split the list between them.
            case .setTunnel, .truncate: continue
            case .output, .userspace, .metered, .sampled, .checkLength, .track: break
            }
            if piece.count >= most {
                pieces.append(piece)
                piece = changes
            }
        }
        if piece.count > changes.count { pieces.append(piece) }
        return pieces
    }
}
