// SPDX-License-Identifier: Apache-2.0
import Encryption
import Founding
import Gateway
import Gossip
import Store
import Topology

/// Options of a node.
package struct NodeConfiguration: Sendable {
    /// Choice of the datapath engine.
    package enum DatapathChoice: String, Sendable, CaseIterable {
        /// The kernel's engine if it is available and can encrypt what it has to, otherwise the userspace engine.
        case auto
        /// The kernel's engine. The node doesn't start without it.
        case kernel
        case userspace
    }

    package var directory: NodeDirectory
    /// Path of the Unix socket that serves the API to local tools.
    package var socket: String
    package var datapath = DatapathChoice.auto
    /// Packet threads of the userspace engine.
    package var threads = 1
    /// Whether the userspace engine leaves it to the kernel or the card to split large segments (`UDP_SEGMENT`).
    package var joinsSegments = true
    /// Timing of tunnel BFD.
    package var probing = BFDOptions()
    /// Whether the node moves to its host's new address by itself.
    package var followsAddress = true
    /// Routing of the host's own addresses; `nil` if the node doesn't run a routing daemon for them.
    package var underlay: UnderlayPlan?
    /// Lifetime of the certificates that this node signs, seconds.
    package var certificateLifetime = Founding.certificateLifetime
    /// Age at which the keys of tunnels change, nanoseconds.
    package var tunnelKeyLifetime = KeyExchange.standardLifetime
    /// Daily snapshots that a voter keeps; 0 turns them off.
    package var keptSnapshots = 7
    package var snapshotPeriod = Duration.seconds(3600)
    /// The refusal that made the node start again, if it did.
    package var outdatedStart: OutdatedStart?
    /// The URL of the API server, if the node runs as a pod of the Helm chart.
    package var kubernetesAPIServer: String?
    package var metricsPort: UInt16?

    /// Directory for the files of uplinks' routing daemons. They needn't outlive a boot, and must not depend on the data disk.
    var uplinkFiles: String { socket + ".uplinks" }
    /// Directory for the files of the host's routing daemon, if the data disk takes none.
    var spareUnderlayFiles: String { socket + ".underlay" }
    /// Notes the host's settings that the node has turned on since the boot.
    var switchesFile: String { socket + ".switches" }
    /// Notes the addresses that the host announces on its LAN, so that a restarted node keeps them.
    var heldVIPsFile: String { socket + ".vips" }
    /// All that a node creates beside its socket.
    package var runtimeFiles: [String] { [uplinkFiles, spareUnderlayFiles, switchesFile, heldVIPsFile] }

    package init(directory: NodeDirectory, socket: String) {
        self.directory = directory
        self.socket = socket
    }
}
