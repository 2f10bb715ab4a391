// SPDX-License-Identifier: Apache-2.0
import Consensus
import FoundationEssentials
import Founding
import Linux
import Store
import TLS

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

    /// The Kubernetes cluster and the Node that the node's files are for.
    struct Enrollment: Equatable {
        var kubernetesID: String
        var node: String
    }

    private static let mostReplaced = 32
    private static let phaseFile = "pod-phase"
    private static let former = "former"
    private var replacedFile: String { path + "/replaced-clusters" }
    private var enrollmentFile: String { path + "/enrollment" }

    /// `nil` if no pod has used the directory.
    var podPhase: PodPhase? { Files.text(of: "\(path)/\(Self.phaseFile)").flatMap { PodPhase(rawValue: $0) } }

    var hasMember: Bool { podPhase == .member && isInUse }

    func setPodPhase(_ phase: PodPhase) throws {
        try Files.replace("\(path)/\(Self.phaseFile)", Array(phase.rawValue.utf8))
    }

    var enrollment: Enrollment? {
        let words = (Files.text(of: enrollmentFile) ?? "").split(separator: " ").map(String.init)
        return words.count == 2 ? Enrollment(kubernetesID: words[0], node: words[1]) : nil
    }

    /// For a directory without a member. Discards what an unfinished enrollment elsewhere has left.
    func beginEnrollment(_ new: Enrollment) throws {
        if enrollment == new { return }
        try eraseNodeFiles()
        try Files.replace(enrollmentFile, Array("\(new.kubernetesID) \(new.node)".utf8))
    }

    /// A repeated join keeps its key and thus its ID, but the cluster refuses the ID of a removed member.
    func discardJoinKey(ifAmong removed: [String]) {
        let file = path + "/joining"
        guard let pem = Files.text(of: file), let key = try? PrivateKey(pem: pem).publicKeyPEM() else { return }
        if removed.contains(Founding.nodeID(publicKey: key).description) { Files.remove(file) }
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

    /// IDs of the clusters that this node has left or was recovered from. A restored etcd may name them again.
    var replacedClusters: [String] { (Files.text(of: replacedFile) ?? "").split(separator: " ").map(String.init) }

    func noteReplacement(of cluster: String) throws {
        let clusters = (replacedClusters.filter { $0 != cluster } + [cluster]).suffix(Self.mostReplaced)
        try Files.replace(replacedFile, Array(clusters.joined(separator: " ").utf8))
    }

    /// The names of a member's files. Those that describe the host aren't among them, because pods keep running there.
    private func nodeFiles() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: path).filter {
            ![Self.phaseFile, Self.former, "lost+found"].contains($0)
                && ![interfacesFile, standInSocket, replacedFile, enrollmentFile].contains("\(path)/\($0)")
        }
    }

    /// Moves the node's files to a subdirectory.
    func setAside() throws {
        let manager = FileManager.default
        try setPodPhase(.leaving)
        try manager.createDirectory(atPath: "\(path)/\(Self.former)", withIntermediateDirectories: true)
        if let cluster = try? identity().cluster { try noteReplacement(of: cluster) }
        for name in try nodeFiles() {
            try? manager.removeItem(atPath: "\(path)/\(Self.former)/\(name)")
            try Files.rename("\(path)/\(name)", to: "\(path)/\(Self.former)/\(name)")
        }
        try setPodPhase(.member)
    }

    func eraseNodeFiles() throws {
        try setPodPhase(.leaving)
        for name in try nodeFiles() { try FileManager.default.removeItem(atPath: "\(path)/\(name)") }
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
