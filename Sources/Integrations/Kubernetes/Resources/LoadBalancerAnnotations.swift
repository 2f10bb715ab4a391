// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// What a Service asks of MetalLB, Cilium or kube-vip.
struct LoadBalancerAnnotations: Sendable, Equatable {
    private(set) var pinned: [IPAddress] = []
    private(set) var sharingKey: String?
    /// The other namespaces whose Services may share the address; `nil`: all.
    private var sharingNamespaces: [String]?
    /// kube-vip needs no key: Services that name one address share it.
    private(set) var sharesPinnedAddress = false
    private(set) var problems: [String] = []

    init(_ service: Value) {
        func list(_ text: String?) -> [String] { (text ?? "").split { $0 == "," || $0.isWhitespace }.map(String.init) }
        let ofKubeVIP = service.annotation("kube-vip.io/loadbalancerIPs")
        let ofOthers = service.annotation(
            "metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "lbipam.cilium.io/ips",
            "io.cilium/lb-ipam-ips")
        sharesPinnedAddress = ofKubeVIP != nil
        for word in list(ofOthers ?? ofKubeVIP).prefix(8) {
            guard let address = IPAddress(word), !pinned.contains(where: { $0.family == address.family }) else {
                problems = ["its annotation may pin one IPv4 and one IPv6 address; anything else is ignored"]
                continue
            }
            pinned.append(address)
        }
        let ofMetalLB = service.annotation("metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip")
        let ofCilium = service.annotation("lbipam.cilium.io/sharing-key", "io.cilium/lb-ipam-sharing-key")
        sharingKey = [ofMetalLB, ofCilium].compactMap(\.self).first { !$0.isEmpty }
        if ofMetalLB == nil {
            let namespaces = list(
                service.annotation(
                    "lbipam.cilium.io/sharing-cross-namespace", "io.cilium/lb-ipam-sharing-cross-namespace"))
            sharingNamespaces = namespaces.contains("*") ? nil : namespaces
        }
        if service.annotation("metallb.io/address-pool", "metallb.universe.tf/address-pool") != nil, pinned.isEmpty {
            problems.append("there are no named address pools; pin an address instead")
        }
    }

    func mayShare(withNamespace namespace: String) -> Bool { sharingNamespaces?.contains(namespace) ?? true }
}
