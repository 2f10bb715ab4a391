// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Store

/// The path that Docker's plugin file names. It is a link to the node's socket, except while a ``DockerStandIn`` listens there.
package struct DockerSocket: Sendable {
    package let node: String
    package var path: String { node + ".docker" }

    package init(node: String) { self.node = node }

    /// The link is relative, because a node in a container sees the directory elsewhere.
    package func link() throws(SystemError) {
        let temporary = "\(path).\(getpid())"
        unlink(temporary)
        if symlink(String(node.split(separator: "/").last ?? ""), temporary) < 0 {
            throw SystemError(errno, "create \(path)")
        }
        try Files.rename(temporary, to: path)
    }
}
