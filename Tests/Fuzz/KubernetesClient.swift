// SPDX-License-Identifier: Apache-2.0
import Fields
import KubernetesController

func fuzzKubernetesClient(_ bytes: some Collection<UInt8>) {
    _ = try? Kubeconfig(String(decoding: bytes, as: UTF8.self), path: "/config")
    var state = ListWatch<Value> { $0["spec"] }
    for prefix in ["", #"{"managedFields":["#] {
        var lines = WatchLines()
        for value in (try? lines.events(in: Array(prefix.utf8) + Array(bytes) + [10])) ?? [] {
            _ = try? state.receive(page: value)
            _ = try? state.receive(event: value)
        }
    }
}
