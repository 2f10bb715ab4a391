// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Linux

/// `selvage cluster join --rejoin` writes a new identity to a subdirectory, because the node may be running. The node takes it
/// over at its next start, and restarts by itself for that.
extension NodeDirectory {
    package var successor: NodeDirectory { NodeDirectory(path + "/next") }

    /// Exists in the ``successor`` once the former files are out of the way.
    private static let clearedMark = "cleared"

    /// Removes what an interrupted ``adoptSuccessor()`` has left. Call it before joining.
    package func prepareSuccessor() {
        if !successor.isInUse { Files.remove("\(successor.path)/\(Self.clearedMark)") }
    }

    /// Moves the node's files to `former`, and those of a complete ``successor`` into their place. An interrupted call can be repeated.
    package func adoptSuccessor() throws {
        guard successor.isInUse else { return }
        let (manager, former) = (FileManager.default, path + "/former")
        let mark = "\(successor.path)/\(Self.clearedMark)"
        if !manager.fileExists(atPath: mark) {
            try NodeDirectory(former).create()
            for name in try memberFiles() {
                // The new node may be a worker, which must not have a CA's key.
                if name.hasPrefix("authority-") {
                    try manager.removeItem(atPath: "\(path)/\(name)")
                } else {
                    try Files.rename("\(path)/\(name)", to: "\(former)/\(name)")
                }
            }
            unmark()
            try Files.replace(mark, [])
        }
        // The identity goes last, because it says that the successor is complete.
        for name in try successor.memberFiles() where "\(path)/\(name)" != identityFile {
            try Files.rename("\(successor.path)/\(name)", to: "\(path)/\(name)")
        }
        try Files.rename(successor.identityFile, to: identityFile)
        try manager.removeItem(atPath: successor.path)
    }

    /// The names of the files that belong to one membership. The others describe the host.
    private func memberFiles() throws -> [String] {
        let prefixes = [
            identityFile, keyFile, certificateFile, authoritiesFile, path + "/authority-", stateKeysFile, journalFile,
            restoredLeasesFile, logFile, stateFile, translatedSourcesFile, path + "/reattachments",
        ]
        return try FileManager.default.contentsOfDirectory(atPath: path).filter {
            prefixes.contains(where: "\(path)/\($0)".hasPrefix)
        }
    }
}
