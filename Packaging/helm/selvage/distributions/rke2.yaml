# In /etc/rancher/rke2/config.yaml of every server:
#   cni: none
#   disable-kube-proxy: true
# On each node, this port leads to an API server that works.
apiServer: https://127.0.0.1:6443
podNetworks: [10.42.0.0/16]
serviceNetworks: [10.43.0.0/16]
