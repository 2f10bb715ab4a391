# Remove Calico first, then reboot the nodes:
#   microk8s kubectl delete -f /var/snap/microk8s/current/args/cni-network/cni.yaml
# On each node, delete the files in that directory. kube-proxy keeps running inside kubelite, so the Nodes get a warning Event.
# On a single node, create /var/snap/microk8s/current/var/lock/no-cert-reissue. Otherwise, MicroK8s restarts all containers
# whenever the host gets Selvage's addresses, as after each boot.
apiServer: https://127.0.0.1:16443
podNetworks: [10.1.0.0/16]
serviceNetworks: [10.152.183.0/24]
cni:
  binDir: /var/snap/microk8s/current/opt/cni/bin
  confDir: /var/snap/microk8s/current/args/cni-network
