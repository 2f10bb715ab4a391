// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc

/// Several files as one manifest: a stream of YAML documents, with comments that tell which file each came from.
extension ManifestFile {
    fileprivate static let marker = "--- # selvage-file: "
    private static let suffixes = [".yaml", ".yml", ".json"]
    private static let maxDirectoryDepth = 8

    /// The files themselves, and the manifests in and below directories, in order of name. Hidden files are skipped.
    ///
    /// - Parameter skip: gets the other files in the directories.
    package static func files(at paths: [String], skip: (String) -> Void = { _ in }) throws(ManifestError) -> [String] {
        var all: [String] = []
        for path in paths {
            var found = try path == "-" ? nil : files(below: path, depth: 0)
            found?.removeAll { file in
                guard suffixes.contains(where: file.lowercased().hasSuffix) else {
                    skip(file)
                    return true
                }
                return isSchema(file)
            }
            if found == [] {
                throw ManifestError(path, "the directory has no manifests", "name them *.yaml, *.yml or *.json")
            }
            all += (found ?? [path]).filter { !all.contains($0) }
        }
        return all
    }

    /// Whether a file is a JSON Schema, such as that of `selvage check --schema`.
    private static func isSchema(_ file: String) -> Bool {
        guard file.lowercased().hasSuffix(".json"), let text = try? text(at: file) else { return false }
        return (try? Value(json: Array(text.utf8)))?["$schema"]?.text?.contains("json-schema.org") == true
    }

    /// `nil` if the path is no directory. One that can't be read is an error: its objects would be deleted.
    private static func files(below path: String, depth: Int) throws(ManifestError) -> [String]? {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else { return nil }
        guard depth < maxDirectoryDepth else {
            throw ManifestError(
                path, "directories are nested more than \(maxDirectoryDepth) deep", "check for a loop of symbolic links"
            )
        }
        guard let directory = opendir(path) else {
            throw ManifestError(
                path, "the directory cannot be read: \(String(cString: strerror(errno)))", "check its permissions")
        }
        defer { closedir(directory) }
        var found: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name.hasPrefix(".") { continue }
            let inner = path.hasSuffix("/") ? path + name : "\(path)/\(name)"
            found +=
                try files(below: inner, depth: depth + 1)
                ?? [inner]
        }
        return found.sorted()
    }

    package static func text(joining files: [String]) throws(ManifestError) -> String {
        if files.count == 1 { return try text(at: files[0]) }
        var joined = ""
        for file in files {
            let own = try text(at: file)
            // An open quote must not continue in the next file, and an empty file may be half written.
            _ = try YAMLReader.parse(own, file: file)
            let name = file.unicodeScalars.filter { (" "..."~").contains($0) || $0.properties.isAlphabetic }
            joined += "\(marker)\(String(name))\n\(own)\(own.last?.isNewline == true ? "" : "\n")"
            if joined.utf8.count > ManifestLimits.bytes { throw .tooLarge(file + " with the files before it") }
        }
        return joined
    }
}

extension ManifestError {
    /// Turns line numbers of a joined text into those of its files.
    func locatingFiles(in lines: [Substring]) -> ManifestError {
        guard lines.first?.hasPrefix(ManifestFile.marker) == true else { return self }
        let starts = lines.indices.filter { lines[$0].hasPrefix(ManifestFile.marker) }
        var error = self
        for (index, item) in items.enumerated() {
            guard let start = starts.last(where: { $0 < item.line }) else { continue }
            error.items[index].file = String(lines[start].dropFirst(ManifestFile.marker.count).prefix(1024))
            error.items[index].line -= start + 1
        }
        return error
    }
}
