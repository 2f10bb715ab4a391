// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc
import TLS

/// Whoever creates a pod chooses some of its JSON keys. One such pod must not make a whole list unreadable.
extension KubernetesClient {
    static func parse(_ json: [UInt8]) throws -> Value {
        let bytes = withoutManagedFields(json)
        do { return try Value(json: bytes) } catch {
            // Keys that differ only in Unicode normalization are duplicates for Swift. All fields that matter here are ASCII.
            return try Value(json: bytes.flatMap { $0 < 0x80 ? [$0] : Array(("%" + hexadecimal([$0])).utf8) })
        }
    }

    /// Empties `managedFields`, which may be nested to any depth, and is a large part of most objects.
    private static func withoutManagedFields(_ json: [UInt8]) -> [UInt8] {
        let marker = Array(#""managedFields":["#.utf8)
        var kept: [UInt8] = []
        var start = 0
        (json + [0]).withUnsafeBytes { bytes in
            guard let text = bytes.baseAddress?.assumingMemoryBound(to: CChar.self) else { return }
            while let found = strstr(text + start, String(decoding: marker, as: UTF8.self)) {
                var index = UnsafePointer(found) - text + marker.count
                kept += json[start..<index]
                var (depth, isInString) = (1, false)
                while depth > 0, index < json.count {
                    index += Int(strcspn(text + index, isInString ? "\"\\" : "\"[]"))
                    switch bytes[index] {
                    case UInt8(ascii: "\""): isInString.toggle()
                    case UInt8(ascii: "\\"): index += 1
                    case UInt8(ascii: "["): depth += 1
                    case UInt8(ascii: "]"): depth -= 1
                    default: break
                    }
                    index += 1
                }
                start = depth == 0 ? index - 1 : json.count
            }
        }
        return kept + json[start...]
    }
}
