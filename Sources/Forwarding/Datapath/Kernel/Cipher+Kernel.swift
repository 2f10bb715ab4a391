// SPDX-License-Identifier: Apache-2.0
import Encryption

extension Cipher {
    var kernelName: String { self == .aes ? "rfc4106(gcm(aes))" : "rfc7539esp(chacha20,poly1305)" }

    /// The cipher that a kernel can safely receive: AES only if none of its drivers works asynchronously, as that for x86
    /// does on older kernels. After such a decryption some kernels, Linux 6.1.195 among them, release the xfrm interface in
    /// place of the card that they hold. Removing either then hangs for ever.
    ///
    /// - Parameter drivers: the text of `/proc/crypto`.
    static func forReceiving(by drivers: String) -> Cipher {
        var name: Substring?
        var areAsynchronous: Set<Bool> = []
        for line in drivers.split(separator: "\n") {
            let words = line.split(separator: " ")
            if words.first == "name" { name = words.last }
            if words.first == "async", name == aes.kernelName[...] { areAsynchronous.insert(words.last != "no") }
        }
        return areAsynchronous == [false] ? .aes : .chacha
    }
}
