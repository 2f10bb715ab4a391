# See docs/how-to/kubernetes-operation.md.

# Required: a Kubernetes API URL that hosts can reach without a Service, such as https://192.0.2.1:6443.
apiServer: ""
# One pod CIDR per address family. These can't be changed after installation.
podNetworks: [10.244.0.0/16]
# Default: the CIDRs of the ServiceCIDR objects. Required before Kubernetes 1.33.
serviceNetworks: []
# Destinations to allow for pods that host egress blocks by default, such as networks behind a second NIC.
reach: []

loadBalancer:
  # Ranges (192.0.2.100-192.0.2.110) or networks.
  addresses: []
  # Hosts advertise the addresses over BGP if peers are set, and with ARP and NDP otherwise.
  bgp:
    as: null
    # For example: {address: 192.0.2.254, as: 65000}.
    peers: []

# Tunnel encryption and the underlay MTU. null keeps the cluster's current setting (initially false and 1500).
encrypt: null
mtu: null
# How long a rollback to the previous version stays possible, or "never" to finish upgrades by hand.
finishUpgradeAfter: 24h

# Default: localhost/selvage:VERSION, the name of the image that `make image` builds.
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
