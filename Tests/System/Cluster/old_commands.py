# SPDX-License-Identifier: Apache-2.0
"""The command of a release, as scripts on an operator's machine still use it when the cluster is upgraded."""
import json
import pathlib

from cluster import Cluster, wait_for

NETWORK = "tenants: { scripted: { bridges: { lan: { subnet: 10.7.0.0/24, ports: [a, b] } } } }\n"
READING = (
    "status", "topology", "export", "flows", "tunnels", "datapath", "rules", "state list", "state peers", "bgp status",
    "cluster list", "cluster status", "cluster certs", "cluster keys list", "cluster token --list", "get nodes",
    "get bridges", "get routers", "get ports", "get hosts", "get zones", "get security-groups", "get tenants",
    "describe bridge t/web", "get ports --device t/web -o json", "cluster status -o json",
)


def use_old_command(old, new, directory, node):
    """Reads, changes and saves a cluster by the old binary. The new one must restore that snapshot whole."""
    client = Cluster(old, directory)

    def ask(command, *more):
        return client.ask(node, *command.split(), *more)

    for command in READING:
        ask(command)
    ask("trace t/web/guarded", "icmp to 10.0.1.13")
    manifest = pathlib.Path(directory, "scripted.yaml")
    manifest.write_text(NETWORK)
    ask("apply --wait", manifest)
    ask("diff", manifest)
    ask("bind scripted/lan/a n1 tap8")
    assert json.loads(ask("get port scripted/lan/a -o json"))["interface"] == "tap8"
    ask("unbind scripted/lan/a")
    ask("delete port scripted/lan/b")
    ask("cluster keys create script --role viewer")
    ask("cluster keys delete script")
    ask("cluster token")

    snapshot = f"{directory}/by-old-command.snap"
    ask("cluster snapshot save", snapshot)
    restored = Cluster(new, directory)
    exported = restored.ask(node, "export")
    try:
        restored.run("cluster", "snapshot", "restore", snapshot, *restored.place("restored"))
        restored.start("restored")
        found = wait_for(lambda: restored.ask("restored", "export"), 30, "a leader of the restored cluster")
    finally:
        restored.stop()
    tenants = exported[exported.index("\ntenants:"):]
    assert found.endswith(tenants), "the old command's snapshot lacks objects"
