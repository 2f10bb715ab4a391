// SPDX-License-Identifier: Apache-2.0
import Glibc
import Manifest
import Wire

/// Reads the argument of an option that takes a credential: a file name, `-` for standard input, or the credential itself.
enum CredentialSource {
    /// Cached, because each request reads its credentials.
    private static let standardInput = Result { try ManifestFile.text(at: "-") }

    /// Whether the argument is PEM text or an access key.
    static func isValue(_ argument: String) -> Bool {
        let fields = argument.trimmed.split(separator: ".")
        guard fields.count >= 3, fields[0] == "selvage", let secret = fields.last else {
            return argument.contains("-----BEGIN ")
        }
        return secret.count == 48 && secret.allSatisfy(\.isHexDigit)
    }

    static func read(_ argument: String, for option: String) throws -> String {
        let text = try isValue(argument) ? argument : argument == "-" ? standardInput.get() : file(argument, option)
        return text.trimmed
    }

    private static func file(_ path: String, _ option: String) throws -> String {
        guard access(path, R_OK) == 0 else {
            let reason = String(cString: strerror(errno))
            throw Complaint(
                "\(option): the file cannot be read: \(reason)",
                remedy: "check its name, which isn't shown because it might be a secret"
            )
        }
        return try ManifestFile.text(at: path)
    }
}
