"""Replays the driver calls of Docker 28, which Debian doesn't have, with a stand-in for Docker's own API."""

import http.server
import json
import socketserver
import threading

from harness.lan import sh
from pytest import mark

pytestmark = mark.cluster
PORTS = {"com.docker.network.portmap": [{"Proto": 6, "Port": 80, "HostIP": "", "HostPort": 8080, "HostPortEnd": 8080}]}


def serve_docker(path, other_driver):
    """The container `web` is in a Selvage network, and in one of another driver."""
    pages = {
        "/networks/own": {"Driver": "selvage", "Containers": {"c1": {"Name": "web", "EndpointID": "e1"}}},
        "/networks/other": {"Driver": other_driver},
        "/containers/json": [{"Names": ["/web"], "NetworkSettings": {"Networks": {"own": {}, "other": {}}}}],
    }

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(pages.get(self.path.split("?")[0], {})).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    server = socketserver.ThreadingUnixStreamServer(str(path), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


@mark.parametrize(("other_driver", "is_attached", "published"), [("bridge", False, False), ("bridge", True, False), ("macvlan", True, True)])
def test_a_network_without_a_router_leaves_ports_to_dockers_bridge(lan, work, other_driver, is_attached, published):
    def call(name, **body):
        reply = lan.request("n1", "POST", f"/{name}", body)[1]
        assert not {"Err", "Error"} & set(reply), reply
        return reply

    (work / "run").mkdir()
    lan.mount_for_nodes(work / "run", "/run")
    lan.build(1)
    bridges = {"back": {"subnet": "10.0.1.0/24"}, "front": {"subnet": "10.0.2.0/24"}}
    lan.apply({"tenants": {"shop": {"bridges": bridges, "routers": {"gw": {"links": ["front"], "outside": "hosts"}}}}})
    if is_attached:
        lan.ask("n1", "attach", "shop/back")
    with serve_docker(work / "run/docker.sock", other_driver) as docker:
        pool, mac = call("IpamDriver.RequestPool", Options={"bridge": "shop/back"})["PoolID"], "02:42:00:00:00:01"
        address = call("IpamDriver.RequestAddress", PoolID=pool, Options={"com.docker.network.endpoint.macaddress": mac})["Address"]
        endpoint = {"NetworkID": "own", "EndpointID": "e1", "Options": PORTS}
        call("NetworkDriver.CreateEndpoint", Interface={"Address": address, "MacAddress": mac}, **endpoint)
        call("NetworkDriver.Join", SandboxKey="/run/docker/netns/1", **endpoint)
        docker.shutdown()
    assert bool(lan.get("n1", "/v1/ports/shop/back/web")[1].get("published")) == published
    assert ("8080" in sh(lan.places["n1"], "nft list ruleset")) == published
    assert not lan.alarms("n1", "published")
