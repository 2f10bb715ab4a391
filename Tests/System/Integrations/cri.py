#!/usr/bin/python3
"""containerd as Kubernetes drives it.   cri.py BINARY"""
import json

from rack import SERVE, check, cluster, documented, finish, life, ports, prepare, serves

POD = "/opt/tests/pod"


class Containerd:
    title, owner = "containerd", "cni"
    run, stop, address = f"{POD} run {{0}}", f"{POD} stop {{0}}", f"{POD} address {{0}}"
    remove = f"{stop}; {POD} remove {{0}}"
    # As kubelet does: a sandbox is never started again, and one that died is stopped.
    start = f"{remove}; {run}"
    kill = f"ctr -n k8s.io task kill -s KILL $(cat /run/pod-{{0}}); {stop}"


prepare("runtimes")
n1, n2, n3 = hosts = cluster("runtimes")
for host in n1, n2:
    host.run("rm -f /etc/cni/net.d/*; cat >/etc/cni/net.d/web.conflist", documented("how-to/containers.md", "json").replace('"bridge"', '"keep": 2, "bridge"'))
    host.run("cat >/etc/containerd/config.toml; systemctl start containerd", """version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "localhost/tiny:latest"
        restrict_oom_score_adj = true
        disable_cgroup = true
        cni = { bin_dir = "/usr/lib/cni" }
        """)
    host.run(f"""tar -C /srv/tiny -c . | podman import --change 'ENTRYPOINT {json.dumps(SERVE.split())}' - localhost/tiny
        podman save localhost/tiny | ctr -n k8s.io images import -""")
life(Containerd, hosts)
n1.run(f"{POD} run www selvage.security=www selvage.address=10.0.1.80 kubernetes.io/ingress-bandwidth=10M")
port = ports(n3)["www"]
check("annotations set group, address and rate", serves(n3, "10.0.1.80") and (port["security"], port["qos"]) == (["www"], {"ingress": ["10M"]}))
n2.run(f"{POD} run fixed selvage.port=vm1")
check("a pod takes a port of the manifest", serves(n3, "10.0.1.11"))
n2.run(f"{POD} stop fixed")
check("and leaves it there", "host" not in ports(n3)["vm1"])
finish()
