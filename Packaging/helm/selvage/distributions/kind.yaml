# In the cluster's configuration:
#   networking: { disableDefaultCNI: true, kubeProxyMode: none }
# For a cluster that isn't named kind, the host is NAME-control-plane.
apiServer: https://kind-control-plane:6443
podNetworks: [10.244.0.0/16]
serviceNetworks: [10.96.0.0/16]
