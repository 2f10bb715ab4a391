#!/usr/bin/python3
"""OpenStack's client and tempest against a node, and against a neutron-server with the driver.   openstack.py BINARY [node | server]"""
import json
import re
import sys

from rack import INSTALL, boot, check, documented, each, finish, found, prepare, refused, wait_for

SUITES = "networks ports routers floating_ips security_groups".split()
OUTSIDE = "tenants: { provider: { bridges: { outside: { subnet: 203.0.113.0/24 } } } }"
KEYSTONE = "export OS_AUTH_URL=http://127.0.0.1:5000/v3 OS_USERNAME=admin OS_PASSWORD=admin OS_PROJECT_NAME=admin OS_{USER,PROJECT}_DOMAIN_ID=default"


def openstack(command):
    return n1.run(f". /srv/openrc; openstack {command}")


def create(kind, options):
    return json.loads(openstack(f"{kind} create {options} -f json"))


def pings(host, address, machine=""):
    return host.run(f"{machine and f'ip netns exec {machine}'} ping -c 1 -w 3 {address}")


def traffic(way):
    """Machines as Nova connects them, behind a router. The second host stands for the world outside. Returns the external network."""
    public = create("network", "public --external --provider-network-type flat --provider-physical-network provider/outside")
    create("subnet", "public --network public --subnet-range 203.0.113.0/24 --no-dhcp")
    create("router", "gw --external-gateway public")
    openstack("router add subnet gw web4")
    one, two = json.loads(openstack("port show vm1 -f json")), create("port", "vm2 --network web --host n2")
    check(f"{way}: a port is bound as midonet", two["binding_vif_type"] == "midonet")
    for host, port in (n1, one), (n2, two):
        host.run(f"""ip netns add vm; ip link add tap0 type veth peer name eth0 address {port['mac_address']} netns vm; ip -n vm link set eth0 up
            ip -n vm address add {port['fixed_ips'][0]['ip_address']}/24 dev eth0; ip -n vm route add default via 10.0.1.1
            mm-ctl --bind-port {port['id']} tap0""")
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
    tagged = create("network", "tagged --provider-network-type vlan --provider-physical-network provider/outside --provider-segment 7")
    check(f"{way}: a network is a VLAN of a bridge", json.loads(n1.run(f"selvage get port provider/outside/{tagged['id']} --json"))["vlan"] == 7)
    return public["id"]


def objects():
    return [item["name"] for kind in ("bridges", "routers", "ports") for item in json.loads(n1.run(f"selvage get {kind} --json"))]


def tempest(way, public, suites):
    before = objects()
    modules = " ".join(f"tempest.api.network.test_{name}" for name in suites)
    report = n1.run(f"""cd /srv; cp tempest.conf run.conf; echo public_network_id = {public} >>run.conf
        TEMPEST_CONFIG_DIR=/srv TEMPEST_CONFIG=run.conf python3 -W ignore -m unittest {modules} 2>&1""", timeout=1500)
    count = int(re.search(r"Ran (\d+)", report)[1]) - sum(map(int, re.findall(r"skipped=(\d+)", report)))
    check(f"{way}: tempest passed {count} tests: {report.splitlines()[-1]}", count > 100)
    check(f"{way}: they left no object", objects() == before)


def node():
    lines = documented("openstack.md", "sh")
    n1.run(f"{lines}\nexport -p | grep ' OS_' >/srv/openrc; systemd-run /opt/tests/token-proxy")
    tempest("node", traffic("node"), SUITES + ["allowed_address_pair", "networks_negative", "routers_negative", "floating_ips_negative"])


def server():
    key = n1.run(f"echo {KEYSTONE} >/srv/openrc; selvage cluster keys create neutron --role operator")
    n1.run(f"{INSTALL} /opt/deb/python3-* </dev/null; cp /var/lib/selvage/authorities.pem /etc/neutron; cat >/srv/ml2.ini", documented("openstack.md", "ini").replace("KEY", key))
    # Neutron's migrations don't run on SQLite.
    n1.run("python3 -; systemd-run -u neutron neutron-server --config-file /srv/neutron.conf --config-file /srv/ml2.ini", """if True:
        import neutron.common.config, sqlalchemy
        neutron.common.config.register_common_config_options()
        from neutron.db.migration.models import head
        head.get_metadata().create_all(sqlalchemy.create_engine("sqlite:////srv/neutron.db"))""")
    wait_for(lambda: n1.run("curl -s 127.0.0.1:9696"), 120, "neutron-server")
    for command in re.findall(r"^openstack (.*)", documented("openstack.md", "sh"), re.MULTILINE):
        openstack(command)
    tempest("server", traffic("server"), SUITES)
    trouble = n1.run("journalctl -u neutron -o cat | grep -E '(ERROR|WARNING) networking_selvage|networking_selvage/' || true")
    check(f"server: the cluster followed every change {trouble}", not trouble)
    refused("server: a refusal reaches the user", "", 1, lambda: create("network", "bad --provider-network-type flat --provider-physical-network no/bridge"))
    rule = f"{create('security group', 'office')['id']} --remote-address-group {create('address group', 'office')['id']}"
    refused("server: so does that of an address group", "a rule for each network", 1, lambda: create("security group rule", rule))
    each(lambda host: host.run("systemctl stop selvage"), hosts)
    late = create("network", "late")["id"]
    each(lambda host: host.run("systemctl start selvage"), hosts)
    check("server: a change made while the cluster was away arrives", wait_for(lambda: f"openstack.neutron/{late}" in objects(), 90, "the bridge"))


prepare("openstack", "plain")
n1, n2 = hosts = boot("openstack", 1) + boot("plain", 1, first=2)
n1.run("/opt/tests/keystone", timeout=300)
for way in sys.argv[2:] or ["node", "server"]:
    each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*"), hosts)
    found(hosts, network=OUTSIDE)
    {"node": node, "server": server}[way]()
    each(lambda host: host.run("apt-get purge -qy selvage; ip link delete tap0; ip netns delete vm; pkill -x token-proxy || true"), hosts)
finish()
