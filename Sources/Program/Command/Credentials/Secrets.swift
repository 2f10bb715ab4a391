// SPDX-License-Identifier: Apache-2.0
import Wire

extension String {
    /// The text without the secrets of tokens, access keys and PEM blocks, even truncated ones. Error messages quote
    /// arguments, and end up in CI logs.
    var hidingSecrets: String {
        let blocks = split(separator: "-----BEGIN", omittingEmptySubsequences: false)
        let afterBlocks = blocks.dropFirst().map { block -> Substring in
            guard let footer = block.firstRange(of: "-----END"),
                let end = block[footer.upperBound...].firstRange(of: "-----")
            else { return "" }
            return block[end.upperBound...]
        }
        return ([blocks[0]] + afterBlocks).joined(separator: "(hidden)").hidingHexadecimalFields
    }

    /// In all tokens and keys, the secret is a long hexadecimal field after a dot.
    private var hidingHexadecimalFields: String {
        let fields = pieces(between: ".")
        let masked = fields.dropFirst().map { field in
            let digits = field.prefix(while: \.isHexDigit).count
            return digits >= 20 ? "(hidden)" + field.dropFirst(digits) : field
        }
        return ([fields[0]] + masked).joined(separator: ".")
    }
}
