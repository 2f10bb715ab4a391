# In the machine configuration:
#   cluster: { network: { cni: { name: none } }, proxy: { disabled: true } }
# This is KubePrism, which is on by default.
apiServer: https://localhost:7445
podNetworks: [10.244.0.0/16]
serviceNetworks: [10.96.0.0/12]
