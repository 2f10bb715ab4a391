// SPDX-License-Identifier: Apache-2.0
import Consensus
import Foundation
import Linux
import Store
import TLS
import Testing

@testable import Founding
@testable import KubernetesLifecycle

final class PodDirectoryTests {
    private let directory = NodeDirectory(NSTemporaryDirectory() + UUID().uuidString)

    init() throws { try directory.create() }
    deinit { try? FileManager.default.removeItem(atPath: directory.path) }

    private func has(_ name: String) -> Bool { FileManager.default.fileExists(atPath: "\(directory.path)/\(name)") }

    private func join(_ cluster: String) throws {
        try directory.write(
            NodeDirectory.Identity(
                cluster: cluster, clusterName: "", node: "1", name: "n1", peerAddress: "", apiAddress: "",
                isFounder: false, peers: [:]))
    }

    @Test func theHostsFilesAndItsFormerClustersOutlastALostBootstrap() throws {
        try Files.replace(directory.interfacesFile, [])
        for cluster in ["a", "b"] {
            try join(cluster)
            try directory.setAside()
        }
        try join("c")
        try directory.eraseNodeFiles()
        #expect(directory.replacedClusters == ["a", "b"])
        #expect(has("former/node.json") && has("interfaces") && !directory.isInUse)
    }

    @Test func aJoinKeepsItsKeyUntilItsMemberIsRemoved() throws {
        let key = try PrivateKey()
        try Files.replace(directory.path + "/joining", Array(key.pem().utf8))
        directory.discardJoinKey(ifAmong: ["1"])
        #expect(has("joining"))
        directory.discardJoinKey(ifAmong: [Founding.nodeID(publicKey: try key.publicKeyPEM()).description])
        #expect(!has("joining"))
    }
}
