// SPDX-License-Identifier: Apache-2.0
import Glibc

/// The columns of the terminal at standard output; `nil` for a pipe, a file, or a terminal that reports no size.
func terminalWidth() -> Int? {
    var size = winsize()
    return ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0 ? Int(size.ws_col) : nil
}

extension String {
    /// Breaks the text at spaces. A word that is longer than a line breaks after a slash, or else anywhere.
    func wrapped(to width: Int) -> [String] {
        let width = Swift.max(1, width)
        var lines: [String] = []
        var rest = Array(self)[...]
        while rest.count > width {
            let afterSlash = rest.prefix(width).lastIndex(of: "/").map { $0 + 1 }
            let end = rest.prefix(width + 1).lastIndex(of: " ") ?? afterSlash ?? rest.startIndex + width
            lines.append(String(rest[..<end]))
            rest = rest[end...].drop { $0 == " " }
        }
        return lines + [String(rest)]
    }
}
