// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Text forms of rules, shared by manifests, JSON and tables.
extension Rule: CustomStringConvertible {
    /// As in `drop source 10.0.0.0/8, protocol tcp, destinationPort 22`.
    package var description: String {
        let what = condition.description
        return what.isEmpty ? "\(action)" : "\(action) \(what)"
    }
}

extension Rule.Action: CustomStringConvertible {
    /// As in `accept`, `jump web`.
    package var description: String {
        switch self {
        case .accept: "accept"
        case .drop: "drop"
        case .reject: "reject"
        case .return: "return"
        case .continue: "continue"
        case .log: "log"
        case .jump(let chain): "jump \(chain)"
        }
    }

    /// Parses ``description``.
    package init?(_ text: String) {
        let simple: [Rule.Action] = [.accept, .drop, .reject, .return, .continue, .log]
        if let action = simple.first(where: { $0.description == text }) {
            self = action
            return
        }
        let words = text.split(separator: " ")
        guard words.count == 2, words[0] == "jump", isValidName(words[1]) else { return nil }
        self = .jump(String(words[1]))
    }
}

extension MaskedMAC: CustomStringConvertible {
    /// As in `02:00:00:00:00:01`, `02:00:00:00:00:00/ff:00:00:00:00:00`.
    package var description: String { mask.bits == 0xffff_ffff_ffff ? "\(address)" : "\(address)/\(mask)" }

    /// Parses ``description``.
    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count <= 2, let address = parts.first.flatMap({ MACAddress(String($0)) }) else { return nil }
        if parts.count == 1 {
            self.init(address)
        } else {
            guard let mask = MACAddress(String(parts[1])) else { return nil }
            self.init(address, mask: mask)
        }
    }
}

extension PortRange: CustomStringConvertible {
    /// As in `80`, `8000-8999`.
    package var description: String { first == last ? "\(first)" : "\(first)-\(last)" }
}

extension ICMPMatch: CustomStringConvertible {
    /// As in `8`, `3/4`.
    package var description: String { code.map { "\(type)/\($0)" } ?? "\(type)" }
}

extension FlagsMatch: CustomStringConvertible {
    /// Flags by name, FIN being the lowest (RFC 9293 section 3.1, RFC 3168, 3540).
    package static let names = ["fin", "syn", "rst", "psh", "ack", "urg", "ece", "cwr", "ns"]

    /// As in `syn,!ack`.
    package var description: String {
        FlagsMatch.names.enumerated().filter { mask >> UInt16($0.offset) & 1 == 1 }
            .map { (value >> UInt16($0.offset) & 1 == 1 ? "" : "!") + $0.element }.joined(separator: ",")
    }

    /// Parses ``description``.
    package init?(_ text: String) {
        var (mask, value) = (UInt16(0), UInt16(0))
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let word = part.drop { $0 == " " }
            let isClear = word.hasPrefix("!")
            guard let bit = FlagsMatch.names.firstIndex(of: String(isClear ? word.dropFirst() : word)) else {
                return nil
            }
            mask |= 1 << UInt16(bit)
            if !isClear { value |= 1 << UInt16(bit) }
        }
        self.init(mask: mask, value: value)
    }
}

extension PortRange {
    /// Parses ``description``. Accepts a reversed range; validation reports it.
    package init?(_ text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard let first = parts.first.flatMap({ UInt16($0) }), parts.count <= 2 else { return nil }
        if parts.count == 1 {
            self.init(first, first)
        } else {
            guard let last = UInt16(parts[1]) else { return nil }
            self.init(first, last)
        }
    }
}

extension ICMPMatch {
    /// Parses ``description``.
    package init?(_ text: String) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard let type = parts.first.flatMap({ UInt8($0) }), parts.count <= 2 else { return nil }
        if parts.count == 1 {
            self.init(type: type)
        } else {
            guard let code = UInt8(parts[1]) else { return nil }
            self.init(type: type, code: code)
        }
    }
}
