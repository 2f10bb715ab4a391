// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Founding
import Linux
import Store

/// The files that a pod adds to the node's directory. They make each change of membership safe to interrupt.
extension NodeDirectory {
    enum PodPhase: String {
        /// The node's files are for a new cluster, and count only if the ConfigMap names that cluster.
        case candidate
        /// The node's files count, if there are any.
        case member
        /// The cluster has dropped this node.
        case leaving
    }

    private static let phaseFile = "pod-phase"
    private static let former = "former"
    private var replacedFile: String { path + "/replaced-clusters" }

    /// `nil` if no pod has used the directory.
    var podPhase: PodPhase? { shortText(of: "\(path)/\(Self.phaseFile)").flatMap { PodPhase(rawValue: $0) } }

    var hasMember: Bool { podPhase == .member && isInUse }

    func setPodPhase(_ phase: PodPhase) throws {
        try Files.replace("\(path)/\(Self.phaseFile)", Array(phase.rawValue.utf8))
    }

    /// Kubernetes must never get control of a cluster that an operator has set up. And a cleanup empties the directory.
    func refuseForeignFiles() throws {
        guard podPhase == nil else { return }
        let names = try FileManager.default.contentsOfDirectory(atPath: path)
        if names.allSatisfy({ $0 == "lost+found" || $0.hasPrefix(Self.phaseFile) }) { return }
        throw NodeError(
            "the host's data directory has files that the chart didn't create",
            "set dataDir to an empty directory; if the host has a Selvage node already, serve Kubernetes as a tenant of its cluster"
        )
    }

    /// IDs of the clusters that this node was recovered from.
    var replacedClusters: [String] { (shortText(of: replacedFile) ?? "").split(separator: " ").map(String.init) }

    func noteReplacement(of cluster: String) throws {
        try Files.replace(replacedFile, Array(Set(replacedClusters + [cluster]).joined(separator: " ").utf8))
    }

    /// Moves the node's files to a subdirectory. The files that describe the host stay, because pods keep running there.
    func setAside() throws {
        let manager = FileManager.default
        try setPodPhase(.leaving)
        try manager.createDirectory(atPath: "\(path)/\(Self.former)", withIntermediateDirectories: true)
        for name in try manager.contentsOfDirectory(atPath: path)
        where ![Self.phaseFile, Self.former].contains(name)
            && ![interfacesFile, standInSocket].contains("\(path)/\(name)")
        {
            try? manager.removeItem(atPath: "\(path)/\(Self.former)/\(name)")
            try Files.rename("\(path)/\(name)", to: "\(path)/\(Self.former)/\(name)")
        }
        try setPodPhase(.member)
    }

    func erasePodFiles() throws {
        guard podPhase != nil else { return }
        try setPodPhase(.leaving)
        for name in try FileManager.default.contentsOfDirectory(atPath: path).filter({ $0 != Self.phaseFile }) + [
            Self.phaseFile
        ] {
            try FileManager.default.removeItem(atPath: "\(path)/\(name)")
        }
    }
}
