// SPDX-License-Identifier: Apache-2.0
import Foundation

extension String {
    /// The text without the secrets of tokens, access keys and PEM blocks, even truncated ones. Error messages quote
    /// arguments, and end up in CI logs.
    var hidingSecrets: String {
        let blocks = components(separatedBy: "-----BEGIN")
        let afterBlocks = blocks.dropFirst().map { block in
            block.range(of: "-----END").flatMap { block[$0.upperBound...].range(of: "-----") }.map {
                String(block[$0.upperBound...])
            } ?? ""
        }
        return ([blocks[0]] + afterBlocks).joined(separator: "(hidden)").hidingHexadecimalFields
    }

    /// In all tokens and keys, the secret is a long hexadecimal field after a dot.
    private var hidingHexadecimalFields: String {
        let fields = components(separatedBy: ".")
        let masked = fields.dropFirst().map { field in
            let digits = field.prefix(while: \.isHexDigit).count
            return digits >= 20 ? "(hidden)" + field.dropFirst(digits) : field
        }
        return ([fields[0]] + masked).joined(separator: ".")
    }
}
