// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Machines
import TestSupport
import Topology

private let kubernetesTenant = try? draw(
    """
    tenants:
      k:
        kubernetes:
          kubeconfig: /k
          serviceNetworks: 10.96.0.0/16
          hostPorts: 1-65535
          externalAddresses: 0.0.0.0/0
          loadBalancerAddresses: 192.0.2.100-192.0.2.101
        bridges: { pods: { subnet: 10.244.0.0/16 } }
        routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
    """)

/// Translates one JSON document as a resource of every kind.
func fuzzKubernetesResources(_ bytes: [UInt8]) {
    _ = Origin(String(decoding: bytes, as: UTF8.self))
    guard let value = try? Value(json: bytes), value["spec"] != nil, var topology = kubernetesTenant else { return }
    var translator = Translator(tenant: "k")
    let name = ResourceName(of: value)
    translator.update(namespace: name.namespace, Namespace(value))
    translator.update(node: name.name, NodeAddresses(value))
    translator.update(pod: name, Pod(value))
    translator.update(policy: name, NetworkPolicy(value))
    translator.update(clusterPolicy: name.name, ClusterPolicy(value))
    translator.update(service: name, ServiceSpec(value))
    translator.update(slice: name, EndpointSlice(value))
    for _ in 0..<64 {
        translator.observe(topology)
        guard translator.hasWork else { return }
        let batch = translator.plan(in: topology)
        topology = batch.edit.topology
        translator.finish(batch)
    }
    preconditionFailure("the translator doesn't come to rest")
}
