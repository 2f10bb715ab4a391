#!/usr/bin/python3
"""Types the commands of docs/how-to/small-clusters.md on three hosts, and takes their power away in between.   small.py BINARY"""
import os
import re
import shlex
import subprocess
import sys
import tempfile

from checks import check, finish, refused
from cluster import wait_for
from hosts import Hosts, isolate
from servers import blocks, page, reaches

NETWORK = """
tenants:
  acme:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          vm1: { host: n1, interface: tap1, address: 10.0.1.11/24 }
          vm2: { host: n1, interface: tap2, address: 10.0.1.12/24 }
          vm3: { host: n2, interface: tap3, address: 10.0.1.13/24 }
    pools:
      www: { monitor: { type: ping, delay: 1 }, members: [10.0.1.11, 10.0.1.13] }
    routers:
      edge:
        bgp: { as: 65001, announce: [10.0.1.0/24] }
        links: [{ bridge: web }]
        vips: [{ address: 10.0.1.80, port: 80, pool: www }]
        ports:
          out1: { host: n1, interface: wan1, address: 100.64.1.2/30, peers: [{ address: 100.64.1.1, as: 65100 }] }
          out2: { host: n2, interface: wan2, address: 100.64.2.2/30, peers: [{ address: 100.64.2.1, as: 65100 }] }
"""


def play(text):
    """Runs the lines of a block, each on its host. Returns their output."""
    outputs = []
    for host, line in re.findall(r"^(\w+)\$ (.*)", text, re.MULTILINE):
        program, *words = shlex.split(line.replace("TOKEN", outputs[-1] if outputs else ""), comments=True)
        c.place(host)
        if program == "systemctl":
            c.start(host)
            wait_for(lambda host=host: set(c.roles(host).values()) == {"voter"} and c.leader(), 30, f"{host} as a voter")
        elif "--name" in words:
            c.run(*words, "--data", c.data(host))
        else:
            outputs.append(wait_for(lambda host=host, words=words: c.ask(host, *words), 20, line))
    return "\n".join(outputs)


def cable(host, state):
    subprocess.run(["ip", "link", "set", f"to-{host}", state], check=True)


def uplink(host):
    return c.ask(host, "bgp", "status", "--host", host)


def announces(host):
    text = uplink(host)
    return "announces 10.0.1.0/24" in text and "why:" not in text


def change():
    return c.ask("n1", "member", "acme/www", "10.0.1.11", "--weight", "2")


def tunnel_is(state):
    return f" {state} " in c.ask("n1", "tunnels", "--host", "n1")


isolate()
one, two, meanwhile, third = (text for _, text in blocks(page("docs/how-to/small-clusters.md")))
with tempfile.TemporaryDirectory() as directory:
    c = Hosts(os.path.abspath(sys.argv[1]), directory)
    try:
        play(one)
        play(two)
        machines = [c.machine(host, f"tap{n}", f"52:54:00:00:00:0{n}", f"10.0.1.1{n}/24") for n, host in enumerate(["n1", "n1", "n2"], 1)]
        for n in 1, 2:
            c.machine(f"n{n}", f"wan{n}", f"52:54:00:00:01:0{n}", f"100.64.{n}.1/30")
        c.request("n1", "POST", "/v1/apply?wait=true", NETWORK)
        check("two hosts forward", reaches(machines[0], "10.0.1.13"))
        check("both announce", wait_for(lambda: announces("n1") and announces("n2"), 20, "announcements"))

        cable("n2", "down")
        wait_for(lambda: not c.status("n1").get("leader"), 20, "the loss of the leader")
        check("the survivor of two announces", announces("n1"))
        refused("and refuses changes", "quorum", 5, change)
        check("the page's commands work without a majority", "its host n2 doesn't respond" in play(meanwhile))
        c.kill("n1")
        c.start("n1")
        check("it forwards after a restart", reaches(machines[0], "10.0.1.12"))
        check("and announces", wait_for(lambda: announces("n1"), 20, "announcements"))
        cable("n2", "up")
        wait_for(change, 30, "a change")

        # Hosts have their addresses in the order in which they are named, and machines have taken some.
        places, c.places = c.places, {name: c.places[name] for name in ("n1", "n2")}
        c.place("n3")
        c.places.update(places)
        play(third)
        wait_for(lambda: "1 more may fail" in c.ask("n1", "cluster", "status"), 30, "a reserve")
        wait_for(lambda: tunnel_is("up") and announces("n2"), 20, "the tunnel")
        cable("n2", "down")
        check("with a tie-breaker, the host that is cut off steps back", wait_for(lambda: "n1, because" in uplink("n2"), 20, "that"))
        check("changes go on", wait_for(change, 30, "a change"))
        check("and the survivor announces", tunnel_is("down") and announces("n1"))
    finally:
        c.stop()
finish()
