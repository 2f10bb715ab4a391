#!/usr/bin/python3
"""Three emulated Debian hosts with the kernel's engine.

    together.py BINARY               podman, libvirt and Docker work together
    together.py BINARY OLD-BINARY    the package upgrades one of the release before
"""
import os
import re
import subprocess
import sys
import tempfile
from functools import partial

from rack import BINARY, HERE, SERVE, TINY, Guest, check, documented, domain, each, finish, found, output, ports, refused, servers, wait_for

# Emulated twice, a guest may need longer for a tick of its timer than the tick lasts. This lets its clock follow its instructions.
SLOW_CLOCK = '<q:commandline xmlns:q="http://libvirt.org/schemas/domain/qemu/1.0"><q:arg value="-icount"/><q:arg value="4"/></q:commandline>'


def package_release(old, work):
    release = dict(line.split()[:2] for line in servers.page("RELEASES").splitlines() if line[:1].isdigit())[output(old, "--version")]
    output("sh", "-c", f"git archive --prefix=tree/ {release} | tar -xC {work}", cwd=servers.ROOT)
    output(f"{work}/tree/Packaging/deb", old, f"{work}/old")


def start_guests(work):
    os.mkdir(f"{work}/old")
    if sys.argv[2:]:
        package_release(sys.argv[2], work)
    output(f"{servers.ROOT}/Packaging/deb", BINARY, f"{work}/new")
    output("tar", "-cf", f"{work}/cargo", "-C", work, "old", "new", "-C", HERE, "guest")
    image = output(f"{HERE}/../Guests/image", f"{servers.ROOT}/.build/guests", output(f"{HERE}/root", "runtimes"))
    return subprocess.call([f"{HERE}/../Guests/boot", image, f"{work}/cargo", "3", sys.executable, *sys.argv])


def echoes_after(host, count):
    return host.run("head -n $(wc -l </run/echoes) /run/echoes").split()[count:]


def while_talking(host, enter, address, action):
    """Runs the action while one TCP connection to a shell echoes numbers. Returns their count; none may be missing."""
    host.run(f"""rm -f /run/enough /run/echoes
        (n=0; until [ -e /run/enough ]; do echo "echo $((++n))"; sleep 0.1; done; echo 'echo end; exit') 2>&- |
            {enter} nc {address} 23 >/run/echoes 2>&1 &""")
    wait_for(lambda: host.run("grep -x 3 /run/echoes"), 120, "echoes")
    action()
    host.run("touch /run/enough")
    echoes = []
    # An emulated server can fall far behind, so the deadline applies to progress.
    while echoes[-1:] != ["end"]:
        echoes += wait_for(partial(echoes_after, host, len(echoes)), 120, f"the echo after {echoes[-1:]}")
    echoes.pop()
    assert echoes == [str(number + 1) for number in range(len(echoes))]
    return len(echoes)


def install_new():
    for host in hosts:
        host.run("dpkg -i /opt/new/selvage_*")
    wait_for(lambda: n1.run("selvage cluster upgrade"), 120, "the upgrade")


def upgrade():
    found(hosts, network="""tenants: { old: { securityGroups: { shell: { in: [{ protocol: tcp, port: 23 }] } }, bridges: { lan: { ports: {
        m1: { mac: "02:00:00:00:00:01", security: shell, host: n1, interface: tap0 }, m2: { mac: "02:00:00:00:00:02", host: n2, interface: tap0 } } } } } }""")
    for number, host in enumerate(hosts[:2], 1):
        host.run(f"""ip netns add m; ip link add tap0 up type veth peer name eth0 address 02:00:00:00:00:0{number} netns m
            ip -n m link set eth0 up; ip -n m address add 10.9.0.{number}/24 dev eth0; systemd-run ip netns exec m busybox nc -ll -p 23 -e sh""")
    check(f"the package upgrades all nodes under a connection: {while_talking(n1, 'ip netns exec m busybox', '10.9.0.2', install_new)} echoes",
          all("kernel datapath" in n1.run(f"selvage status --host n{number}") for number in (1, 2, 3)))


def migrate_under_a_connection():
    try:
        return while_talking(n3, "docker exec -i client", "vm1", lambda: n2.run("virsh migrate --live vm1 qemu+tcp://192.0.2.1/system tcp://192.0.2.1"))
    except AssertionError:
        print(n3.run("""selvage get ports --device acme/web; docker exec client ping -c 3 -w 30 vm1 || true
            nsenter -n -t $(docker inspect -f '{{.State.Pid}}' client) ss -tinoa"""))
        print(n1.run("virsh list --all; tail -n 30 /var/log/libvirt/vm1.console; journalctl -u selvage -n 30"))
        raise


def runtimes():
    found(hosts)
    n1.run("cat >/etc/containers/containers.conf", documented("how-to/containers.md", "toml"))
    n1.run("cat >/etc/cni/net.d/web.conflist", documented("how-to/containers.md", "json").replace('"bridge"', '"security": "www", "bridge"'))
    each(lambda step: step[0].run(*step[1:]), [
        (n1, f"podman run -d --name www --network web --ip 10.0.1.80 --rootfs /srv/tiny {SERVE}; /opt/guest"),
        (n2, "/opt/guest </dev/null; virsh create /dev/stdin", domain(1).replace("</domain>", SLOW_CLOCK + "</domain>")),
        (n3, f"""systemctl start docker; tar -C /srv/tiny -c . | docker import - tiny
            docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=acme/web web
            docker run -d --security-opt apparmor=unconfined --name client --network web --dns 10.0.1.1 --dns-search acme.internal tiny {SERVE}""")])
    pages = "for place in www vm1 client 203.0.113.10; do wget -qO- $place; done"
    try:
        wait_for(lambda: n3.run("docker exec client ping -c 1 -w 20 vm1"), 900, "the guest's boot")
    except AssertionError:
        print(n2.run("tail -n 30 /var/log/libvirt/vm1.console"))
        raise
    for name, host, shell in ("Docker", n3, "docker exec -i client sh"), ("podman", n1, "podman exec -i www sh"), ("QEMU", n3, "docker exec -i client nc vm1 23"):
        check(f"{name} reaches all by name, and the virtual address", wait_for(lambda: host.run(shell, pages + "; exit\n").split() == ["hello"] * 4, 120, "pages"))
    refused("the group lets nothing else in", "100% packet loss", 1, lambda: n3.run("docker exec client ping -c 3 -w 5 www"))
    count = migrate_under_a_connection()
    check(f"the guest migrates under a connection: {count} echoes", ports(n3)["vm1"]["host"] == "n1" and "moved here" in n1.run("journalctl -u selvage"))
    n3.run("selvage attach acme/web; curl -sS -m 30 10.0.1.80; dpkg --purge selvage")
    check("purge takes the datapath along", not re.search(r"^(sel|sv)", n3.run("ip -brief link"), re.MULTILINE))


if "GUESTS" not in os.environ:
    with tempfile.TemporaryDirectory() as directory:
        sys.exit(start_guests(directory))
n1, n2, n3 = hosts = [Guest(f"h{number}") for number in (1, 2, 3)]
each(lambda host: wait_for(lambda: host.run("hostname"), 600, "the boot"), hosts)
first, play = ("old", upgrade) if sys.argv[2:] else ("new", runtimes)
each(lambda host: host.run(f"tar -C /opt -xf /dev/vdb; dpkg -i /opt/{first}/selvage_*; {TINY}"), hosts)
play()
finish()
