"""A client has finished sending, and waits for a slow server's reply."""

import socket
import time

from cluster import DATAPATH
from harness.waiting import wait_until
from parity import sockets
from pytest import mark
from shop import TCP
from uplink_site import VIP, UplinkSite

pytestmark = [mark.cluster, mark.long]
FIN_WAIT2 = 5


def tcp_info(end):
    return end.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)


@mark.xfail(
    DATAPATH == "kernel", strict=True, raises=TimeoutError,
    reason="conntrack takes a repeated FIN for the server's, and Selvage keeps closed connections for 3 s instead of Linux's 120")
def test_a_half_closed_connection_survives_a_retransmitted_fin(lan):
    site = UplinkSite(lan)
    site.enter_by(1)
    ordinary, lossy = site.connect(VIP[4], TCP), site.connect(VIP[4], TCP)
    ordinary.client.shutdown(socket.SHUT_WR)
    sockets.start_dropping(lossy.client)
    lossy.client.shutdown(socket.SHUT_WR)
    wait_until(lambda: tcp_info(lossy.client)[2] > 0, "the FIN's retransmission")
    lossy.client.setsockopt(socket.SOL_SOCKET, sockets.SO_DETACH_FILTER, 0)
    wait_until(lambda: tcp_info(lossy.client)[0] == FIN_WAIT2, "the FIN's acknowledgment")
    # The server is silent for longer than a closed connection is kept.
    time.sleep(5)
    ordinary.server.send(b"!")
    assert ordinary.client.recv(9) == b"!"
    lossy.client.settimeout(10)
    lossy.reply()
