#!/usr/bin/python3
"""/healthz answers in time while eight manifests of 20,000 ports are applied, with 200 watchers.   busy.py BINARY"""
import http.client
import os
import ssl
import subprocess
import sys
import tempfile
import time

from checks import check, finish
from cluster import Cluster, UnixConnection, wait_for
from hosts import isolate
from timing import bound


def manifest(tenant):
    ports = "".join(f"     p{port}: {{ address: 10.0.0.{port + 1}/24 }}\n" for port in range(200))
    with open(f"{work}/{tenant}.yaml", "w") as file:
        file.write(f"tenants:\n {tenant}:\n  bridges:\n" + "".join(f"   b{bridge}:\n    ports:\n{ports}" for bridge in range(100)))
    return file.name


def delay(connection):
    """Milliseconds for a new connection and its request."""
    began = time.monotonic()
    connection.request("GET", "/healthz")
    assert connection.getresponse().status == 200
    connection.close()
    return (time.monotonic() - began) * 1000


isolate()
with tempfile.TemporaryDirectory(prefix="selvage-busy-") as work:
    c, watchers = Cluster(os.path.abspath(sys.argv[1]), work), []
    try:
        c.found("n1")
        key, port, authorities = c.ask("n1", "cluster", "keys", "create", "watchers"), c.ports["n1"][1], f"{c.data('n1')}/authorities.pem"
        for url, *how in (("http://localhost", "--unix-socket", c.socket("n1")),
                          (f"https://127.0.0.1:{port}", "--cacert", authorities, "-H", f"Authorization: Bearer {key}")):
            watchers.append(subprocess.Popen(["curl", "-s", "--noproxy", "*", "--no-progress-meter", "--parallel", "--parallel-immediate",
                                              "--parallel-max", "100", *how, *[f"{url}/v1/watch"] * 100], stdout=subprocess.DEVNULL))
        wait_for(lambda: len(os.listdir(f"/proc/{c.processes['n1'].pid}/fd")) > 220, 30, "200 watchers")
        began = time.monotonic()
        applies = [subprocess.Popen([c.binary, "apply", manifest(f"t{number}"), "--socket", c.socket("n1"), "--timeout", "300"],
                                    stdout=subprocess.DEVNULL) for number in range(8)]
        context, delays = ssl.create_default_context(cafile=authorities), {"the socket": [], "TLS": []}
        while any(one.poll() is None for one in applies):
            delays["the socket"].append(delay(UnixConnection(c.socket("n1"), 60)))
            delays["TLS"].append(delay(http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)))
            time.sleep(0.02)
        check(f"all are applied in {time.monotonic() - began:.0f} s", not any(one.returncode for one in applies))
        for way, times in delays.items():
            p99 = sorted(times)[len(times) * 99 // 100]
            check(f"/healthz by {way}: p99 {p99:.0f} ms, at most {max(times):.0f} ms, of {len(times)}", p99 < bound(100, 1000) and max(times) < bound(1000, 5000))
    finally:
        for watcher in watchers:
            watcher.kill()
        c.stop()
finish()
