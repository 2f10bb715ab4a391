# Start every server with:
#   --flannel-backend=none --disable-network-policy --disable-kube-proxy --disable=servicelb
# On each node, this port leads to an API server that works.
apiServer: https://127.0.0.1:6444
podNetworks: [10.42.0.0/16]
serviceNetworks: [10.43.0.0/16]
