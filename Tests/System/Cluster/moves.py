#!/usr/bin/python3
"""One of three hosts gets another address, and nobody types a command.   moves.py BINARY [SCENE...]"""
import shutil
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check
from harness.lan import answers, ask, host_address, main, sh
from harness.waiting import wait_until

NEW = "192.0.2.22"
PUBLIC = "203.0.113.2", "203.0.113.22"
LEASE = f"ip -4 address flush dev eth0; ip address add {NEW}/24 dev eth0"


def start(lan, encrypt=False, count=3):
    lan.build(count)
    lan.apply({"encrypt": encrypt, "tenants": {"t": {"bridges": {"b": {"subnet": "10.5.0.0/24"}}}}})


def workloads(lan):
    wait_until(lambda: list(lan.roles("n1").values()) == ["voter"] * 3, "three voters", 30)
    for number in 1, 2, 3:
        lan.container(f"n{number}", f"c{number}", "t/b", ips=[f"10.5.0.1{number}"])
        answers(f"c{number}", lan.places["c1"], f"10.5.0.1{number}", 80)


def follows(lan, name, address):
    begin = time.monotonic()
    wait_until(lambda: all(ask(lan.places[f"c{n}"], f"10.5.0.1{n % 3 + 1}", 80) for n in (1, 2, 3)), "traffic", 30)
    check(f"traffic is back after {time.monotonic() - begin:.0f} s")
    history = wait_until(lambda: address in (text := lan.ask("n2", "history")) and text, "the history", 20)
    check("the history has the move", "moved to" in history and "invalid" not in history)
    certificate = f"openssl x509 -noout -checkip {address} -in {lan.data(name)}/node.crt"
    check("the certificate has the address", wait_until(lambda: "does match" in sh(lan.far, certificate), "a new certificate", 30))
    check("all is green", wait_until(lambda: lan.ask("n2", "status", "--strict"), "a green status", 30))


def lease(lan, encrypt=False):
    start(lan, encrypt)
    workloads(lan)
    name = lan.leader()
    sh(lan.places[name], LEASE)
    follows(lan, name, NEW)


def encrypted_lease(lan):
    lease(lan, encrypt=True)


def ipv6_prefix(lan):
    place = lan.place
    lan.place = lambda name: [*place(name), "--address", host_address(name[1], 6), *["--encrypt"] * (name == "n1")]
    start(lan, encrypt=True)
    workloads(lan)
    sh(lan.hosts[2], f"ip address delete {host_address(3, 6)}/64 dev eth0; ip address add {host_address(33, 6)}/64 dev eth0 nodad")
    follows(lan, "n3", host_address(33, 6))


def reboot(lan):
    start(lan)
    workloads(lan)
    lan.kill("n3")
    sh(lan.hosts[2], LEASE)
    lan.start("n3", "--no-follow-address")
    words = f"n3 connects from {NEW}, not 192.0.2.3"
    wait_until(lambda: words in str(lan.alarms("n3", "address")), "the alarm", 20)
    check("switched off, both sides name the new address", f"renumber n3={NEW}" in lan.alarm("n1", "tunnels", words)["remedy"])
    lan.kill("n3")
    lan.start("n3")
    follows(lan, "n3", NEW)


def behind_nat(lan, *options):
    start(lan, encrypt=True, count=2)
    host = lan.places["n3"] = lan.machine("router", "home", "02:00:00:00:00:03", "192.168.0.3/24")
    host.address = PUBLIC[0]
    sh(host, "ip link set eth0 mtu 1500; ip route add default via 192.168.0.1")
    sh(lan.router, "ip address add 192.168.0.1/24 dev home")

    def translate(public):
        # Another zone forgets the old connections, as a router does when its line drops.
        sh(lan.router, f"""nft 'flush ruleset; table ip t {{ chain z {{ type filter hook prerouting priority -300; ct zone set {public.split(".")[3]}; }};
            chain i {{ type nat hook prerouting priority -100; ip daddr {public} dnat to 192.168.0.3; }};
            chain o {{ type nat hook postrouting priority 100; iifname home snat to {public}; }};
            chain f {{ type filter hook forward priority 0; oifname home ct status ! snat,dnat drop; }}; }}'""")

    translate(PUBLIC[0])
    place = lan.place
    lan.place = lambda name: [*place(name), "--any-address", *options]
    lan.join("n3", "n1")
    workloads(lan)
    translate(PUBLIC[1])
    follows(lan, "n3", PUBLIC[1])


def own_tunnel_address(lan):
    behind_nat(lan, "--tunnel-address", "192.168.0.3")
    check("the tunnel address stays", "192.168.0.3" in lan.ask("n1", "get", "hosts"))


def clone(lan):
    start(lan)
    workloads(lan)
    lan.kill("n3")
    shutil.copytree(lan.data("n3"), lan.data("copy"), ignore=shutil.ignore_patterns("*.sock"))
    lan.place("copy")
    lan.start("copy")
    check("a clone doesn't take a stopped member's place", wait_until(lambda: "may be a clone" in str(lan.alarms("copy", "address")), "the alarm", 30))
    lan.kill("copy")
    lan.start("n3")
    wait_until(lambda: lan.ask("n1", "status", "--strict"), "a green status", 30)
    mac = sh(lan.hosts[2], "ip -brief link show eth0").split()[2]
    lan.machine("copy", "eth1", "02:00:00:00:00:09", "10.9.0.2/24")
    sh(lan.places["copy"], f"ip link set eth1 address {mac}; ip address add 10.9.0.1/24 dev eth1")
    lan.start("copy")
    # Twice the time that a move takes.
    end = time.monotonic() + 15
    while time.monotonic() < end:
        assert "moved to" not in lan.ask("n1", "history")
        time.sleep(1)
    check("nor a running one's, even with its MAC", "two hosts run as n3" in lan.log("copy") and ask(lan.places["c1"], "10.5.0.13", 80))


main(lease, behind_nat, on_request=[encrypted_lease, ipv6_prefix, reboot, own_tunnel_address, clone])
