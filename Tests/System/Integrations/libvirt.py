#!/usr/bin/python3
"""libvirt and QEMU with mm-ctl.   libvirt.py BINARY"""
import re
import statistics

from rack import NETWORK, check, cluster, domain, each, finish, ports, prepare, refused, serves, wait_for

prepare("runtimes")
n1, n2, n3 = hosts = cluster("runtimes")
each(lambda host: host.run("/opt/tests/guest"), hosts[:2])


def bound():
    return {name: (port["host"], port["interface"]) for name, port in ports(n3).items() if "uuid" in port and "host" in port}


def silences():
    """Migrates vm1 to and fro while it is pinged each 2 ms. Returns the longest silence of each migration, in milliseconds."""
    found = []
    for host, target in [(n1, "192.0.2.2"), (n2, "192.0.2.1")] * 3:
        # The target refuses a guest while it still clears up after the last one of that name.
        wait_for(lambda: sum("vm1" in one.run("virsh list --all") for one in (n1, n2)) == 1, 30, "one guest")
        n3.run("ping -D -i 0.002 10.0.1.11 >/run/ping 2>&1 & echo $! >/run/ping.pid")
        host.run(f"virsh migrate --live vm1 qemu+tcp://{target}/system tcp://{target}")
        n3.run("ping -c 100 -i 0.002 -w 20 10.0.1.11; kill -INT $(cat /run/ping.pid)")
        times = [float(time) for time in re.findall(r"\[([\d.]+)\] 64 bytes", n3.run("cat /run/ping"))]
        found.append(round(1000 * max(after - before for before, after in zip(times, times[1:]))))
    return found


refused("a guest without a port doesn't start", "Unable to bind", 1, lambda: n1.run("virsh create /dev/stdin", domain(99)))
n1.run("virsh create /dev/stdin", domain(1))
check("a guest gets its address, and serves", serves(n3, "10.0.1.11"))
n1.run("systemctl restart libvirtd; virsh list")
check("also after a restart of libvirtd", serves(n3, "10.0.1.11"))
n1.run("""virsh migrate --live --bandwidth 1 vm1 qemu+tcp://192.0.2.2/system tcp://192.0.2.2 >/dev/null 2>&1 &""")
wait_for(lambda: "next" in ports(n3)["vm1"], 60, "the second binding")
n3.run("selvage apply -", NETWORK)
check("and while its memory is copied", serves(n3, "10.0.1.11") and ports(n3)["vm1"]["next"]["host"] == "n2")
wait_for(lambda: n1.run("virsh domjobabort vm1; virsh migrate-setspeed vm1 10000; echo aborted"), 30, "the abort")
check("an aborted migration leaves it where it is", wait_for(lambda: "next" not in ports(n3)["vm1"], 30, "the end") and serves(n3, "10.0.1.11"))
ours = silences()
n1.run("kill -KILL $(cat /run/libvirt/qemu/vm1.pid)")
check("a killed guest is unbound", wait_for(lambda: not bound(), 30, "the unbinding"))

# These guests stay paused: two cores don't boot 50.
many = range(20, 70)
more = "".join(f"          vm{n}: {{ address: 10.0.1.{n}/24, uuid: 7f7e8a30-1111-4222-8333-{n:012} }}\n" for n in many)
n3.run("selvage apply -", NETWORK.replace("        ports:\n", "        ports:\n" + more))


def start(numbers):
    taps = each(lambda n: hosts[n % 2].run(f"virsh create --paused /dev/stdin; virsh domiflist vm{n}", domain(n, boots=False), timeout=600), numbers)
    return {f"vm{n}": (f"n{n % 2 + 1}", re.search(r"vnet\d+", text)[0]) for n, text in zip(numbers, taps)}


expected = start(many)
check("50 start at once on two hosts, each at its own port", bound() == expected and "not bound" not in n3.run("selvage status --host n1; selvage status --host n2"))
n1.run("systemctl stop selvage; virsh destroy vm20; systemctl start selvage")
check("one that ended while the node was away is unbound", wait_for(lambda: set(expected) - set(bound()) == {"vm20"}, 30, "the unbinding"))
check("it starts again", expected | start([20]) == bound())
each(lambda n: hosts[n % 2].run(f"virsh destroy vm{n}"), many)
check("nothing is left", wait_for(lambda: not bound(), 30, "the unbinding"))

# The hypervisor's own loss: the same guest on Linux bridges.
n3.run("selvage detach acme/web; ip address add 10.0.1.1/24 dev eth0")
for number, host in enumerate(hosts[:2], 1):
    host.run(f"ip address flush eth0; ip link set eth0 master sel-libvirt; ip link set sel-libvirt up; ip address add 192.0.2.{number}/24 dev sel-libvirt")
n3.run("cat >/run/dhcp; touch /run/leases; busybox udhcpd /run/dhcp",
       "start 10.0.1.11\nend 10.0.1.11\ninterface eth0\nlease_file /run/leases\nopt subnet 255.255.255.0\n")
n1.run("virsh create /dev/stdin", re.sub(r"<virtualport.*</virtualport>|<mtu.*?>", "", domain(1), flags=re.DOTALL))
serves(n3, "10.0.1.11")
theirs = silences()
check(f"migrations are silent for {ours} ms; on Linux bridges for {theirs}", statistics.median(ours) <= max(theirs) + 20)
finish()
