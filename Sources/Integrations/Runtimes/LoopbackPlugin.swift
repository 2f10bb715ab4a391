// SPDX-License-Identifier: Apache-2.0
import Fields
import Linux
import Netlink

/// The CNI plugin `loopback`, which containerd calls for each pod. The Helm chart installs it on hosts that lack it.
enum LoopbackPlugin {
    static func run(_ command: String) -> Int32 {
        let version = (try? readInput())?["cniVersion"] ?? "1.0.0"
        guard command == "ADD" else { return 0 }
        do {
            let path = environment("CNI_NETNS") ?? ""
            try NetworkNamespace.open(path).inside { try RouteNetlink().setUp("lo") }
            printJSON(["cniVersion": version, "interfaces": [["name": "lo", "sandbox": .string(path)]]])
            return 0
        } catch {
            printJSON(["cniVersion": version, "code": .integer(100), "msg": .string(message(error))])
            return 1
        }
    }
}
