// SPDX-License-Identifier: Apache-2.0
import CConsole
import Glibc
import HTTP
import NIOCore
import NIOHTTP1

/// Serves the console's page, which is compiled into the program.
package enum ConsoleFiles {
    private static let types = [
        "html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml",
    ]

    /// Trusted Types without a policy: the browser refuses to parse any string as markup.
    private static let policy = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    ]

    private static let headers = [
        ("Content-Security-Policy", policy.joined(separator: "; ")), ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"), ("Cross-Origin-Opener-Policy", "same-origin"),
    ]

    /// Returns `nil` unless the request is for one of the files.
    package static func reply(to method: HTTPMethod, _ path: String) -> Reply? {
        guard method == .GET || method == .HEAD, path == "/" || path.hasPrefix("/console/") else { return nil }
        let name = path == "/" ? "index.html" : String(path.trimmingPrefix("/console/"))
        guard let type = types[String(name.split(separator: ".").last ?? "")], !name.utf8.contains(0),
            let text = console_file(name)
        else { return nil }
        let bytes = ByteBuffer(copying: UnsafeRawBufferPointer(start: text, count: strlen(text)))
        return Reply(status: 200, type: type + "; charset=utf-8", headers: headers, body: .bytes(bytes))
    }
}
