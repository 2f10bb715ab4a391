// SPDX-License-Identifier: Apache-2.0

/// All that was measured on one host, and from it. A field that is `nil` wasn't measured.
package struct HostFacts: Codable, Sendable {
    /// Whether the host has a node.
    package enum Stage: String, Codable, Sendable {
        /// Before `init` or `join`.
        case new
        case stopped
        case running
    }

    package var name: String
    package var stage: Stage
    /// The host's clock, seconds since the Unix epoch.
    package var clockSeconds: Int64 = 0
    /// Modification time of the program's file, seconds since the Unix epoch.
    package var programSeconds: Int64?
    package var disk: DiskFacts?
    package var certificate: CertificateFacts?
    package var kernel: KernelFacts?
    /// Addresses of the node that no interface has.
    package var missingAddresses: [String]?
    package var takenPorts: [TakenPort]?
    /// Interfaces with one of Selvage's names, and bound ones that have a master or addresses.
    package var interfaces: [InterfaceFacts] = []
    /// Rules and settings of other programs that may get in the way. Those that do are alarms.
    package var conflicts: [ConflictFacts]?
    /// Whether systemd-networkd may remove the routes of the host's routed underlay.
    package var losesRoutesToNetworkd: Bool?
    package var paths: [PathFacts] = []

    package init(name: String, stage: Stage) {
        self.name = name
        self.stage = stage
    }
}

/// The file system of a node's directory.
package struct DiskFacts: Codable, Sendable {
    package var path: String
    package var freeBytes: UInt64?
    /// Free inodes; `nil` if the file system has no fixed number.
    package var freeFiles: UInt64?
    /// Median time to write a page and make it durable.
    package var syncMilliseconds: Double?
    /// The reason why the trial file couldn't be written.
    package var failure: String?
    /// Whether the failure only means that the user isn't root.
    package var lacksRights = false
    package var isHanging = false

    package init(path: String) { self.path = path }
}

/// The certificate in a node's directory. Times are seconds since the Unix epoch.
package struct CertificateFacts: Codable, Sendable {
    /// The reason why the certificate, its key or the authorities can't be read.
    package var failure: String?
    package var endSeconds: Int64 = 0
    /// End of the trusted authority that signed it; `nil` if none did.
    package var authorityEndSeconds: Int64?

    package init() {}
}

/// The features of a host's kernel.
package struct KernelFacts: Codable, Sendable {
    /// Whether openvswitch answers; `nil` if the node is told not to use it.
    package var hasOpenVSwitch: Bool?
    /// Modules of the kernel datapath that a host without a node can't load. A node reports them as alarms.
    package var missingModules: [String]?
    /// `nil` if it is unknown, or doesn't matter.
    package var hasConntrackZones: Bool?
    /// The reason why the filters that close interfaces can't be added.
    package var filterFailure: String?
    /// Whether the filters weren't tried, because the user isn't root.
    package var lacksRights = false

    package init(hasOpenVSwitch: Bool?) { self.hasOpenVSwitch = hasOpenVSwitch }
}

/// A port that Selvage needs, and that a socket has.
package struct TakenPort: Codable, Sendable {
    /// The purpose for which Selvage needs a port.
    package enum Use: String, Codable, Sendable {
        case peers
        case api
        case tunnels
    }

    package var use: Use
    package var isTCP: Bool
    package var port: Int
    /// Name of the process with the socket; `nil` if the kernel has it, or a process that can't be seen.
    package var program: String?
    package var processID: Int32?
    /// The host's VXLAN interfaces, if no process has the port of tunnels.
    package var interfaces: [String] = []

    package init(_ use: Use, isTCP: Bool, port: Int) {
        self.use = use
        self.isTCP = isTCP
        self.port = port
    }
}

/// An interface that Selvage uses, or whose name it needs.
package struct InterfaceFacts: Codable, Sendable {
    /// The interfaces that the kernel's engine makes: kinds by name.
    package static let ownKinds = [datapath: "openvswitch", vxlan: "vxlan", "sel-gre": "gretap", "sel-esp": "vxlan"]
    package static let datapath = "selvage"
    static let vxlan = "sel-vxlan"

    package var name: String
    /// Such as `veth`; empty for a card.
    package var kind: String
    /// The virtual port that is bound to it.
    package var port: String?
    /// The bridge or bond that it belongs to, unless that is Selvage's datapath.
    package var master: String?
    /// The host's addresses on it, without link-local ones.
    package var addresses: [String] = []

    package init(name: String, kind: String) {
        self.name = name
        self.kind = kind
    }
}

/// Another program's rule or setting, as the host describes it.
package struct ConflictFacts: Codable, Sendable {
    package var cause: String
    package var remedy: String

    package init(_ cause: String, remedy: String) {
        (self.cause, self.remedy) = (cause, remedy)
    }
}
