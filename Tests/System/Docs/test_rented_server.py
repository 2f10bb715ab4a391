"""The manifest and the checks of docs/how-to/rented-server.md, on a host with `vmbr0` behind an imitated provider."""

import shlex
import shutil
from pathlib import Path

import hosts
from cluster import SLOWNESS
from harness import markdown
from harness.lan import FAR, ROUTER, answers, ask, host_address, serve, sh
from harness.provider_site import assign
from harness.settings import ROOT
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.cluster, mark.needs("busybox")]
BLOCKS = markdown.code_blocks(ROOT / "docs/how-to/rented-server.md")


def start_guest(lan, vmid, name, bridge, *ports):
    """A Proxmox container with DHCP and SLAAC."""
    host, guest = lan.places["n1"], hosts.Place()
    lan.places[name], mac, interface = guest, f"bc:24:11:00:00:{vmid:02x}", f"veth{vmid}i0"
    Path(lan.directory, f"etc/pve/nodes/n1/lxc/{vmid}.conf").write_text(f"hostname: {name}\nnet0: name=eth0,bridge={bridge},hwaddr={mac},ip=dhcp\n")
    wait_until(lambda: sh(host, f"ip link show {bridge}"), "the host bridge")
    guest.cable("eth0", host, interface)
    sh(guest, f"ip link set eth0 down address {mac} mtu 1450; ip link set eth0 up")
    sh(host, f"ip link set {interface} mtu 1450 master {bridge} up")
    script = f"{lan.directory}/dhcp-script"
    sh(guest, f"""echo '#!/bin/sh
        [ $1 != bound ] || {{ ip address add $ip/$mask dev eth0; ip route add default via $router; }}' >{script}; chmod +x {script}
        busybox udhcpc -i eth0 -f -q -n -T 1 -t 30 -s {script}""")
    for port in (*ports, 22):
        serve(guest, name, port)
    return guest


def test_the_guide_gives_guests_public_addresses(lan, work):
    shutil.copytree("/etc", work / "etc", symlinks=True)
    (work / "etc/pve/nodes/n1/lxc").mkdir(parents=True)
    lan.mount_for_nodes(work / "etc", "/etc")
    lan.build(1)
    sh(lan.places["n1"], f"""ip link add vmbr0 up type bridge; ip address flush dev eth0; ip -6 route flush dev eth0; ip link set eth0 master vmbr0
        ip address add {host_address(1)}/24 dev vmbr0; ip address add {host_address(1, 6)}/64 dev vmbr0 nodad
        ip route add default via {ROUTER[4]}; ip route add default via {ROUTER[6]}""")
    assign(lan, "n1")
    lan.apply(next(block.text for block in BLOCKS if block.language == "yaml"))
    web, mail = start_guest(lan, 100, "web", "vmbr10", 443), start_guest(lan, 101, "mail", "vmbr11", 25)
    other = start_guest(lan, 102, "other", "vmbr11")
    addresses = wait_until(lambda: sh(web, "ip -6 -brief address show scope global -tentative").split()[2:], "SLAAC", 20 * SLOWNESS)
    slaac = addresses[0].split("/")[0]

    for guest, name, address, port in (web, "web", "203.0.113.2", 443), (web, "web", slaac, 443), (mail, "mail", "192.0.2.65", 25):
        far = FAR[6 if ":" in address else 4]
        answers(f"{name} {far}", lan.far, address, port)
        answers(f"far {address}", guest, far, 80)
        assert not ask(lan.far, address, 22)
    answers(f"far {host_address(1)}", other, FAR[4], 80)

    _, reach, trace = (lan.ask("n1", *shlex.split(line)[1:]) for line in BLOCKS[-1].text.splitlines())
    print(reach, trace)
    assert all(text in reach for text in ("public/web", "80", "443", "private/mail", "25")) and "other" not in reach
    assert "verdict  forward" in trace
    assert lan.ask("n1", "status").startswith("OK")
