# In the machine configuration:
#   cluster: { network: { cni: { name: none } }, proxy: { disabled: true } }
# Talos 1.14 generates separate documents, and then rejects these fields. There, remove the document KubeFlannelCNIConfig
# with `$patch: delete`, and set `enabled: false` in KubeProxyConfig.
# Talos' kernel lacks xfrm interfaces, so `encrypt: true` needs the userspace datapath.
# This is KubePrism, which is on by default.
apiServer: https://localhost:7445
podNetworks: [10.244.0.0/16]
serviceNetworks: [10.96.0.0/12]
