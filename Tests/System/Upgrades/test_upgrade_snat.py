"""Connections through router SNAT survive a rolling upgrade from the last release, and its rollback."""

from functools import partial
from itertools import count, product

from cluster import SLOWNESS
from harness.scripts import released_binary
from harness.server_pool import FAMILIES, exchange
from harness.settings import RELEASES
from harness.shop import PROTOCOLS, TCP, UDP
from harness.uplink_site import SNAT, UPLINKS, UplinkSite
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.upgrade, mark.long, mark.alone]


@mark.parametrize("order", [("n1", "n2", "n3"), ("n3", "n2", "n1")], ids=["edges-first", "client-first"])
def test_connections_on_lent_ports_survive(lan, order):
    new, old = lan.binary, released_binary(RELEASES[0])
    lan.binary = old
    site = UplinkSite(lan, exits=(1, 3))
    site.enter_by(*UPLINKS)
    connections = [one for family in FAMILIES for one in site.open_with_lent_ports(family)]
    # These stay silent until the end.
    idle = [one for family in FAMILIES for one in site.open_with_lent_ports(family)]
    unlent_ports = count(2048, 1024)

    def open_more_and_check():
        for host in lan.processes:
            wait_until(lambda host=host: lan.get(host, "/readyz")[0] == 200, f"readiness of {host}", 30 * SLOWNESS)
        connections.extend(site.connect_out(family, TCP, SNAT, source_port=next(unlent_ports)) for family in FAMILIES)
        # A restarted node drops the packets that need a port for rows until it has leased some. TCP can get a port from a lent
        # block meanwhile, but UDP to a high port can't, so it shows when the lease is there.
        for family in FAMILIES:
            connections.append(wait_until(partial(site.connect_out, family, UDP, SNAT), "SNAT ports for rows"))
        connections.extend(site.connect_by_snat(*kind) for kind in product(FAMILIES, PROTOCOLS) for _ in range(5))
        for connection in connections:
            connection.reply()
        exchange(connections)

    open_more_and_check()
    for binary in new, old, new:
        lan.binary = binary
        for host in order:
            lan.restart(host)
            open_more_and_check()
    wait_until(lambda: lan.ask("n1", "cluster", "upgrade"), "the upgrade", 30 * SLOWNESS)
    # The earlier UDP sessions must keep their ports when the workload gets blocks.
    connections += [one for family in FAMILIES for protocol in (TCP, UDP) for one in site.open_with_lent_ports(family, protocol)]
    open_more_and_check()
    lan.restart("n3")
    open_more_and_check()
    exchange(idle)
