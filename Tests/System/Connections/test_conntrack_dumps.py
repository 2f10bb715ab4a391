"""The node reads the kernel's conntrack table only when it may have changed, and in short steps."""

import time

from cluster import DATAPATH
from harness.lan import answers, sh
from harness.shop import VM, tenant
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.cluster, mark.long, mark.needs("conntrack")]
__test__ = DATAPATH == "kernel"
FIRST_PACER = "-p udp -s 0.0.0.0 -d 0.0.0.0 --sport 1024 --dport 3"


def has_first_pacer(host):
    return "dport=3" in sh(host, f"conntrack -G {FIRST_PACER} 2>&1 || true")


def test_an_idle_node_reads_no_table_and_a_busy_one_restores_its_pacers(lan):
    lan.build(2)
    client, server = VM(lan, "client", "n1", 1, 11, security="plain"), VM(lan, "server", "n2", 1, 12, security="plain")
    lan.apply({"tenants": {"shop": tenant([client, server])}})
    host = lan.places["n1"]
    wait_until(lambda: has_first_pacer(host), "the first sweep")

    def is_left_alone():
        """Each dump first replaces a missing pacer. A busy node would make four in this time."""
        sh(host, f"conntrack -D {FIRST_PACER}")
        time.sleep(3)
        return not has_first_pacer(host)

    # The VMs' last router solicitations may still wake the node. Tunnel probes never stop, and must not.
    wait_until(is_left_alone, "a pause of the sweeps")
    answers("server", client.place, server.addresses[4], 8080)
    wait_until(lambda: has_first_pacer(host), "a sweep after a connection")
    sh(host, "conntrack -F")
    buckets = int(sh(host, "sysctl -n net.netfilter.nf_conntrack_buckets"))
    wait_until(lambda: int(sh(host, "conntrack -L -p udp -s 0.0.0.0 --dport 3 | wc -l")) >= buckets // 512, "new pacers after a flush")
