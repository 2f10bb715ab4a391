# In k0s.yaml:
#   spec: { network: { provider: custom, kubeProxy: { disabled: true } } }
# Also set apiServer to https://ADDRESS:6443, with spec.api.externalAddress or a controller's address.
podNetworks: [10.244.0.0/16]
serviceNetworks: [10.96.0.0/12]
