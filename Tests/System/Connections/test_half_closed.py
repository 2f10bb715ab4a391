"""A client has finished sending, and waits for a slow server's reply."""

import socket
import time

from harness.lan import answers
from harness.server_pool import PORT, ServerPool
from harness.shop import TCP, VIP, VM, both, tenant
from harness.waiting import wait_until
from parity import sockets
from pytest import fixture, mark, param

pytestmark = mark.cluster
FIN_WAIT2 = 5


@fixture
def site(lan):
    site = ServerPool(lan)
    site.vm = VM(lan, "client", "n1", 1, 11, security="shut")
    site.client = site.vm.place
    site.shop["bridges"]["b1"] = tenant([site.vm, *site.servers])["bridges"]["b1"]
    site.shop["routers"]["gw"]["vips"] += both(address=VIP[4], port=PORT, pool="www")
    lan.apply({"tenants": {"shop": site.shop}})
    answers("server", site.client, VIP[4], 8080)
    return site


def tcp_info(end):
    return end.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)


def silence(site):
    """For longer than conntrack keeps a connection that was reset."""
    time.sleep(5)


def client_migration(site):
    site.vm.migrate(site.lan, "shop/b1/client", "n2")
    answers("server", site.client, VIP[4], 8080)


def server_migration(site):
    for server in site.servers:
        server.migrate(site.lan, f"shop/b2/{server.name}", "n2")
        answers(server.name, site.client, server.addresses[4], 8080)


@mark.parametrize("event", [param(silence, marks=mark.long), client_migration, server_migration])
def test_a_half_closed_connection_survives_a_retransmitted_fin(site, event):
    ordinary, lossy = site.connect(VIP[4], TCP), site.connect(VIP[4], TCP)
    ordinary.client.shutdown(socket.SHUT_WR)
    sockets.start_dropping(lossy.client)
    lossy.client.shutdown(socket.SHUT_WR)
    wait_until(lambda: tcp_info(lossy.client)[2] > 0, "the FIN's retransmission")
    lossy.client.setsockopt(socket.SOL_SOCKET, sockets.SO_DETACH_FILTER, 0)
    wait_until(lambda: tcp_info(lossy.client)[0] == FIN_WAIT2, "the FIN's acknowledgment")
    event(site)
    ordinary.server.send(b"!")
    assert ordinary.client.recv(9) == b"!"
    lossy.client.settimeout(10)
    lossy.reply()
