# See docs/kubernetes-operation.md.

# Required: a URL that hosts reach without a Service, such as https://192.0.2.1:6443.
apiServer: ""
# One network for each address family. They can't change after the installation.
podNetworks: [10.244.0.0/16]
# Default: those of the ServiceCIDR objects. Required before Kubernetes 1.33.
serviceNetworks: []
# Destinations that hosts would refuse to pods, such as networks behind a second NIC.
reach: []

loadBalancer:
  # Ranges (192.0.2.100-192.0.2.110) or networks.
  addresses: []
  # With peers, hosts announce the addresses by BGP, otherwise by ARP and NDP.
  bgp:
    as: null
    # Such as {address: 192.0.2.254, as: 65000}.
    peers: []

# Whether tunnels are encrypted, and the MTU between the hosts. null keeps the cluster's setting: at first false and 1500.
encrypt: null
mtu: null
# How long a rollback to the previous version stays possible, or "never" to finish upgrades by hand.
finishUpgradeAfter: 24h

# Default: localhost/selvage:VERSION, the name in the archive of `make image`.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []
# auto, kernel or userspace.
datapath: auto
logLevel: info
resources:
  requests: { cpu: 100m, memory: 64Mi }
cni:
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d
dataDir: /var/lib/selvage

# Removes Selvage and its data from all hosts. Pods lose their network.
cleanup: false
