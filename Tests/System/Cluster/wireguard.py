#!/usr/bin/python3
"""Moves the tunnels of a running cluster into WireGuard as docs/how-to/underlay.md says, and listens at the switch.   wireguard.py BINARY"""
import os
import socket
import subprocess
import sys

from checks import check, finish
from cluster import wait_for
from hosts import Hosts
from servers import blocks, isolate, page, reaches

SECRET = b"confidential"


def is_readable():
    """Whether the switch sees the content of a ping between the machines."""
    reaches(machine, "10.0.1.12")
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as listener:
        listener.bind(("to-n1", 3))
        machine.run("ping", "-c", "1", "-s", "1300", "-p", SECRET.hex(), "10.0.1.12")
        try:
            while SECRET not in listener.recv(65536):
                pass
        except BlockingIOError:
            return False
        return True


isolate()
c = Hosts(os.path.abspath(sys.argv[1]), os.environ["SELVAGE_ISOLATED"])
apply = lambda text: c.request("n1", "POST", "/v1/apply?wait=true", dict(blocks(text))["yaml"])[1]["applied"]
c.found("n1")
c.join("n2", "n1")
apply(page("docs/tutorials/first-cluster.md"))
for own in 2, 1:
    machine = c.machine(f"n{own}", f"tap{own}", f"52:54:00:00:00:0{own}", f"10.0.1.1{own}/24")
    c.ask("n1", "bind", f"acme/web/vm{own}", f"n{own}", f"tap{own}", "--wait")
    subprocess.run(f"umask 077; wg genkey | tee key{own} | wg pubkey >public{own}", shell=True, check=True, cwd=c.directory)
check("plain tunnels can be read", is_readable())
for own, other in (1, 2), (2, 1):
    host = c.places[f"n{own}"]
    subprocess.Popen(host.command("wireguard-go", "-f", f"wg{own}"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    # wg deletes a socket that isn't listening yet, which ends the daemon.
    wait_for(lambda: f"wg{own}.sock" in host.run("ss", "-x", "state", "listening"), 10, "WireGuard")
    host.run("sh", "-ec", f"cd {c.directory}; ip address add 10.99.0.{own}/24 dev wg{own}; ip link set wg{own} up; "
             f"wg set wg{own} listen-port 51820 private-key key{own} peer $(cat public{other}) endpoint 192.0.2.{other}:51820 allowed-ips 10.99.0.{other}")
apply(page("docs/how-to/underlay.md").split("\n## Inside a VPN")[1].split("\n## ")[0])
check("tunnels between WireGuard addresses can't", not is_readable())
c.stop()
finish()
