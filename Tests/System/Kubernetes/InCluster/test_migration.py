"""The procedure of docs/how-to/kubernetes-operation.md, from the bridge plugin and kube-proxy, and back."""
import shutil

from api import is_ready
from chart import helm, node_events
from networks import Helm
from probes import expect, probes
from pytest import mark
from testbed import NODES, until
from workloads import INTERNET, Workloads


def batch(k):
    a, b, d = k.pods("abd")
    service = k.service([d], type="NodePort")
    return probes([a, b, *k.nodes()], [service], 8000, [d]) + probes([INTERNET], k.nodes(), service.node_port, [d])


def reboot(testbed):
    testbed.power_off()
    testbed.boot()


@mark.modes("peer")
def test_migration_and_back(k):
    peer, selvage = k.testbed, Helm()
    working = batch(k)
    expect("the previous network works", working)
    selvage.copy_binary(peer.work / "current")
    selvage.import_image(shutil.copy(peer.work / "current-image", peer.work / "selvage.tar"))
    selvage.helm_install(waits=False)
    until(lambda: all(text in node_events(k, "n2") for text in ("the interface cni0", "kube-proxy's rules", "reboot the node")), "Events")
    assert not any(map(is_ready, selvage.selvage_pods()))
    expect("it keeps working beside Selvage", working, seconds=0)

    for node in NODES:
        peer.file(node, "/etc/cni/net.d/pods.conflist").unlink()
    reboot(selvage)
    selvage.wait_rolled_out()
    with Workloads(selvage) as after:
        expect("after a reboot, Selvage serves the same pods", batch(after))

    selvage.helm_upgrade("cleanup=true")
    helm("uninstall", "selvage")
    until(lambda: not selvage.selvage_pods(), "the end of Selvage's pods")
    reboot(peer)
    with Workloads(peer) as back:
        expect("the previous network works again", batch(back))
