# See docs/how-to/kubernetes-operation.md.

# Required: a Kubernetes API URL that hosts can reach without a Service, such as https://192.0.2.1:6443.
apiServer: ""
# One pod CIDR per address family. These can't be changed after installation.
podNetworks: [10.244.0.0/16]
# Default: the CIDRs of the ServiceCIDR objects. Required before Kubernetes 1.33.
serviceNetworks: []
# Blocked destinations to allow for pods, such as a cloud's metadata service.
reach: []
# External networks that reach pods and ClusterIPs through the nodes. Pods connect to them without SNAT.
routedNetworks: []
# DNS servers whose replies count for domainNames in ClusterNetworkPolicies. Default: NodeLocal DNSCache and kube-dns.
dnsServers: []
# Whether Services may use externalIPs. Anyone who can create such a Service can intercept traffic to any address.
externalIPs: true
# Limits what root on a worker can change to that worker and its pods.
restrictWorkers: false
# Keeps the chart's service account from changing other Nodes, or any Node's labels.
admissionPolicy: true

loadBalancer:
  # Ranges (192.0.2.100-192.0.2.110) or networks.
  addresses: []
  # Hosts advertise the addresses over BGP if peers are set, and with ARP and NDP otherwise.
  bgp:
    as: null
    # For example: {address: 192.0.2.254, as: 65000}.
    peers: []

# null keeps the cluster's current setting. A new cluster uses unencrypted VXLAN at port 4789, and detects the underlay MTU.
encrypt: null
mtu: null
# vxlan or gre.
tunnel: null
tunnelPort: null
# How long a rollback to the previous version stays possible, or "never" to finish upgrades by hand.
finishUpgradeAfter: 24h

# Default: the image of this chart's release, or localhost/selvage:VERSION, which `make image` builds.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []
# auto, kernel or userspace.
datapath: auto
logLevel: info
# Milliseconds between BFD probes on each tunnel, 20 to 10000. A tunnel is down after three intervals. Default: 80.
bfdInterval: null
resources:
  requests: { cpu: 100m, memory: 64Mi }
nodeSelector: {}
affinity: {}
tolerations:
  - operator: Exists
podAnnotations: {}
podLabels: {}
priorityClassName: system-node-critical
cni:
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d
dataDir: /var/lib/selvage

metrics:
  # A port at which each node serves /metrics over plain HTTP, without authentication. The PodMonitor needs it.
  port: null
  # Objects for the Prometheus operator, and their labels.
  podMonitor: false
  prometheusRule: false
  labels: {}

# Removes Selvage and its data from all hosts. Pods lose their network.
cleanup: false
