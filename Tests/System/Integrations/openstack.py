#!/usr/bin/python3
"""OpenStack's client and tempest against a node, and against Neutron with the driver.   openstack.py BINARY [node | debian12 | debian13 | pypi]"""
import json
import re
import sys
import time

from cloud import OUTSIDE, Cloud, newest_neutron, show_logs_on_failure
from rack import HERE, INSTALL, boot, check, documented, each, finish, found, output, prepare, refused, wait_for

SUITES = "networks ports routers floating_ips security_groups".split()


def pings(host, address, machine=""):
    return host.run(f"{machine and f'ip netns exec {machine}'} ping -c 1 -w 3 {address}")


def traffic(way):
    """Machines as Nova connects them, behind a router. The second host stands for the world outside. Returns the external network."""
    public = create("network", "public --external --provider-network-type flat --provider-physical-network provider/outside")
    create("subnet", "public --network public --subnet-range 203.0.113.0/24 --no-dhcp --allocation-pool start=203.0.113.2,end=203.0.113.253")
    create("router", "gw --external-gateway public")
    openstack("router add subnet gw web4")
    one, two = json.loads(openstack("port show vm1 -f json")), create("port", "vm2 --network web --host n2")
    check(f"{way}: a port is bound as midonet", two["binding_vif_type"] == "midonet")
    check(f"{way}: and is down without its machine", two["status"] == "DOWN")
    for host, port in (n1, one), (n2, two):
        host.run(f"""ip netns add vm; ip link add tap0 type veth peer name eth0 address {port['mac_address']} netns vm; ip -n vm link set eth0 up
            ip -n vm address add {port['fixed_ips'][0]['ip_address']}/24 dev eth0; ip -n vm route add default via 10.0.1.1
            mm-ctl --bind-port {port['id']} tap0""")
    for link, status in ("up", "ACTIVE"), ("down", "DOWN"), ("up", "ACTIVE"):
        n2.run(f"ip -n vm link set eth0 {link}")
        check(f"{way}: {status} with its link {link}", wait_for(lambda: cloud.show("port", "vm2")["status"] == status, 30, status))
    check(f"{way}: ports of routers are active", set(openstack("port list --router gw -f value -c Status").split()) == {"ACTIVE"})
    offer = n1.run(f"selvage trace openstack.neutron/{one['network_id']}/{one['id']} dhcp")
    check(f"{way}: DHCP offers the port's address", one["fixed_ips"][0]["ip_address"] in offer)
    check(f"{way}: members of the default group reach each other", pings(n1, two["fixed_ips"][0]["ip_address"], "vm"))
    n2.run("selvage attach provider/outside --address 203.0.113.1; selvage diff -; selvage export | selvage diff -", OUTSIDE)
    check(f"{way}: and the outside, by NAT", pings(n1, "203.0.113.1", "vm"))
    floating = create("floating ip", "public --port vm1")["floating_ip_address"]
    refused(f"{way}: the outside is kept out", "100% packet loss", 1, lambda: pings(n2, floating))
    rule = create("security group rule", f"{one['security_group_ids'][0]} --protocol icmp")
    check(f"{way}: until a rule lets it in, by the floating address", pings(n2, floating))
    openstack(f"security group rule delete {rule['id']}")
    # Pings from the same address would go on as an open connection.
    n2.run("selvage attach provider/outside --address 203.0.113.254")
    wait_for(lambda: pings(n1, "203.0.113.254", "vm"), 20, "the new address")
    refused(f"{way}: and again when the rule is gone", "100% packet loss", 1, lambda: pings(n2, floating))
    shared_address(way, one["security_group_ids"][0])
    tagged = create("network", "tagged --provider-network-type vlan --provider-physical-network provider/outside --provider-segment 7")
    check(f"{way}: a network is a VLAN of a bridge", json.loads(n1.run(f"selvage get port provider/outside/{tagged['id']} --json"))["vlan"] == 7)
    return public["id"]


def shared_address(way, group):
    """A port without a machine reserves an address, which moves between two machines as with keepalived."""
    shared = create("port", "vip --network web")["fixed_ips"][0]["ip_address"]
    create("security group rule", f"{group} --protocol icmp")
    floating = create("floating ip", "public --port vip")["floating_ip_address"]
    for holder, name, neighbor in (n1, "vm1", n2), (n2, "vm2", n1):
        openstack(f"port set {name} --allowed-address ip-address={shared}")
        holder.run(f"""ip -n vm route replace default via 10.0.1.1; ip -n vm address add {shared}/24 dev eth0
            ip netns exec vm /opt/busybox arping -U -c 2 -I eth0 {shared} || true""")
        check(f"{way}: a shared address and its floating one lead to {name}", pings(neighbor, shared, "vm") and pings(n2, floating))
        holder.run(f"ip -n vm address delete {shared}/24 dev eth0")


def objects():
    return [item["name"] for kind in ("bridges", "routers", "ports") for item in json.loads(n1.run(f"selvage get {kind} --json"))]


def tempest(way, public, suites, prefix="/usr"):
    before = objects()
    modules = " ".join(f"tempest.api.network.test_{name}" for name in suites)
    if "subnet-external-network" in openstack("extension list --network"):
        n1.run("sed -i '/^api_extensions/s/$/,subnet-external-network/' /srv/tempest.conf")
    report = n1.run(f"""cd /srv; cp tempest.conf run.conf; echo public_network_id = {public} >>run.conf
        TEMPEST_CONFIG_DIR=/srv TEMPEST_CONFIG=run.conf {prefix}/bin/python3 -W ignore -m unittest {modules} 2>&1""", timeout=1500)
    count = int(re.search(r"Ran (\d+)", report)[1]) - sum(map(int, re.findall(r"skipped=(\d+)", report)))
    check(f"{way}: tempest passed {count} tests: {report.splitlines()[-1]}", count > 100)
    check(f"{way}: they left no object", objects() == before)


def node():
    lines = documented("how-to/openstack.md", "sh")
    n1.run(f"{lines}\nexport -p | grep ' OS_' >/srv/openrc; systemd-run /opt/tests/token-proxy")
    check("node: the client logs in with a key", cloud.show("network", "web"))
    check("node: a network has a smaller MTU", create("network", "small --mtu 1300")["mtu"] == 1300)
    check("node: a filter finds a part of an address", openstack("port list --fixed-ip ip-substring=10.0.1 -f value -c Name") == "vm1")
    tempest("node", traffic("node"), SUITES + ["allowed_address_pair", "networks_negative", "routers_negative", "floating_ips_negative"])
    for verb, count in ("add", 1), ("remove", 0):
        openstack(f"router {verb} route gw --route destination=10.9.0.0/16,gateway=10.0.1.9")
        check(f"node: router {verb} route", len(cloud.show("router", "gw")["routes"]) == count)


def settings(way):
    """Each takes effect, or is refused with its reason."""
    group = create("security group", "office")["id"]
    for kind, options, reason in [
        ("network", "big --mtu 500", "Selvage supports 576"),
        ("subnet", "far --network web --subnet-range 198.18.0.8/29 --gateway 198.18.9.1", "gateway within"),
        ("port", "boot --network web --extra-dhcp-option name=bootfile-name,value=x", "DHCP options"),
        ("security group", "loose --stateless", "are stateful"),
        ("security group rule", f"{group} --remote-address-group {create('address group', 'office')['id']}", "a rule for each network"),
        ("security group rule", f"{group} --protocol ipv6-frag --ethertype IPv6", "extension headers"),
        ("security group rule", f"{group} --protocol dccp --dst-port 5", "cannot match ports"),
    ]:
        refused(f"{way}: {kind} is refused: {reason}", reason, 1, lambda: create(kind, options))
    small = create("network", "small --mtu 1300")["id"]
    create("subnet", "small --network small --subnet-range 10.1.0.0/16")
    dhcp = json.loads(n1.run(f"selvage get bridge openstack.neutron/{small} --json"))["dhcp"][0]
    check(f"{way}: DHCP has the network's MTU and the default name server", (dhcp["mtu"], dhcp["dns"]) == (["1300"], ["192.0.2.53"]))
    check(f"{way}: no port is bound on a host without a node", create("port", "lost --network web --host n9")["binding_vif_type"] == "binding_failed")


def periodic(signal):
    n1.run(f"systemctl kill -s {signal} neutron-periodic")


def alarms():
    return [alarm["kind"] for alarm in json.loads(n2.run("curl -s --unix-socket /run/selvage.sock localhost/v1/node/status"))["alarms"]]


def burst(way):
    """Without comparisons, which would repair a loss."""
    network, token = cloud.show("network", "small")["id"], openstack("token issue -f value -c id")
    check(f"{way}: no alarm while comparisons succeed", wait_for(lambda: "neutron" not in alarms(), 60, "a comparison"))
    periodic("STOP")
    began = time.monotonic()
    made = {f"openstack.neutron/{network}/{port}" for port in n1.run(f"/opt/tests/burst {token} {network} 32 1000", timeout=1500).split()}
    check(f"{way}: 32 workers make 1000 ports in {time.monotonic() - began:.0f} s, and all arrive", len(made & set(objects())) == 1000)
    check(f"{way}: an alarm without comparisons", wait_for(lambda: "neutron" in alarms(), 60, "the alarm"))
    periodic("CONT")
    check(f"{way}: which ends with the next", wait_for(lambda: "neutron" not in alarms(), 90, "the end of the alarm"))


def server(name):
    prefix = newest if name == "pypi" else "/usr"
    way = f"Neutron {cloud.start_neutron(prefix)}"
    for command in re.findall(r"^openstack (.*)", documented("how-to/openstack.md", "sh"), re.MULTILINE):
        openstack(command)
    tempest(way, traffic(way), SUITES, prefix)
    trouble = n1.run("journalctl -u 'neutron*' -o cat | grep -E '(ERROR|WARNING) networking_selvage|networking_selvage/' || true")
    check(f"{way}: the cluster followed every change {trouble}", not trouble)
    settings(way)
    rule = create("security group rule", "office --protocol tcp --dst-port 22")["id"]
    assert rule in n1.run("selvage get security-groups --json")
    each(lambda host: host.run("systemctl stop selvage"), hosts)
    openstack(f"security group rule delete {rule}")
    late = create("port", "late --network web")["id"]
    each(lambda host: host.run("systemctl start selvage"), hosts)
    n2.run(f"mm-ctl --bind-port {late} tap{late[:11]}", timeout=150)
    check(f"{way}: mm-ctl waits for a port that was made while the cluster was away", f"tap{late[:11]}" in n2.run("selvage get ports"))
    check(f"{way}: a rule that was deleted then is closed", wait_for(lambda: rule not in n1.run("selvage get security-groups --json"), 60, "the end"))
    if name == "pypi":
        burst(way)


WAYS = {"node": "cloud", "debian12": "openstack", "debian13": "cloud", "pypi": "openstack"}
ways = sys.argv[2:] or list(WAYS)
newest = "pypi" in ways and newest_neutron()
prepare("plain", *map(WAYS.get, ways))
shared = [f"--bind-ro={output(f'{HERE}/root', 'plain')}/bin/busybox:/opt/busybox", *([f"--bind-ro={newest}"] if newest else [])]
for way in ways:
    n1, n2 = hosts = boot(WAYS[way], 1, options=shared) + boot("plain", 1, 2, shared)
    show_logs_on_failure(hosts)
    each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*"), hosts)
    found(hosts, network=OUTSIDE)
    cloud = Cloud(n1)
    openstack, create = cloud.openstack, cloud.create
    node() if way == "node" else server(way)
    each(lambda host: host.destroy(), hosts)
finish()
