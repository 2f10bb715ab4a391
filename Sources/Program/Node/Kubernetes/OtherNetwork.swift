// SPDX-License-Identifier: Apache-2.0
import KubernetesLifecycle
import Netlink

/// Recognizes another CNI plugin or kube-proxy on this host.
enum OtherNetwork {
    private static let interfaces = [
        "cni0", "flannel.1", "flannel-v6.1", "flannel-wg", "vxlan.calico", "cilium_host", "kube-bridge", "kube-ipvs0",
        "weave",
    ]

    /// What it has left, in words.
    static func leftovers() throws -> [String] {
        // Asking for a missing interface by name would make the kernel run modprobe.
        let links = Set(try RouteNetlink().links().map(\.name))
        var found = interfaces.filter(links.contains).map { "the interface \($0)" }
        let tables = try NFTables()
        let hasProxy = [NFTables.Family.ip, .ip6].contains {
            tables.exists(NFTables.Table($0, "kube-proxy"))
                || tables.exists(NFTables.Table($0, "nat"), chain: "KUBE-SERVICES")
        }
        if hasProxy { found.append("kube-proxy's rules") }
        return found + CNIFiles.preferredFiles.map { "the CNI configuration \($0)" }
    }
}
