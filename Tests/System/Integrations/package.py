#!/usr/bin/python3
"""The package on a plain Debian: install, the plugins as their specifications call them, purge.   package.py BINARY"""
import json

from rack import INSTALL, NETWORK, TINY, address, boot, check, each, finish, found, ports, prepare, refused, serves, wait_for

prepare("plain")
n1, n2 = hosts = boot("plain", 2)
TRACES = r"ip -brief link | cut -d ' ' -f 1; nft list tables; find /etc /usr /var/lib /run \( -iname '*selvage*' -o -name 'mm-ctl*' \) ! -path '/run/systemd/*'"
before = n1.run(TRACES)
each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*; {TINY}"), hosts)
check("commands have manual pages", "tunnel" in n1.run("zcat /usr/share/man/man1/selvage-cluster-join.1.gz"))
check("a lab starts without a file", "3 of 3 as expected" in n1.run("cd /; selvage lab up; selvage lab down"))
found(hosts)
check("a bridge has the MTU for its machines", json.loads(n1.run("selvage get bridge acme/web --json"))["mtu"] == 1450)
made = json.loads(n1.run("""curl -s --unix-socket /run/selvage.sock --json '{"name": "acme/web/any"}' 'http://node/v1/ports?assign=true'"""))
check("a port asks for free addresses", [own.split("/")[1] for own in made["addresses"]] == ["24", "64"])


def cni(host, command, name="", **more):
    configuration = {"cniVersion": "1.1.0", "name": "web", "type": "selvage", "bridge": "acme/web", "keep": 1, **more}
    if command == "ADD":
        host.run(f"[ -e /run/netns/{name} ] || ip netns add {name}")
    return json.loads(host.run(f"CNI_COMMAND={command} CNI_CONTAINERID={name} CNI_NETNS=/run/netns/{name} CNI_IFNAME=eth0 /usr/lib/cni/selvage",
                               json.dumps(configuration)) or "{}")


check("VERSION and STATUS", "1.1.0" in cni(n1, "VERSION")["supportedVersions"] and cni(n1, "STATUS") == {})
published = {"portMappings": [{"HostPort": 8080, "ContainerPort": 80, "Protocol": "tcp", "HostIP": ""}]}
refused("publishing needs a leg", "selvage attach acme/web", 1, lambda: cni(n1, "ADD", "a", runtimeConfig=published))
refused("a misspelled option is refused", "did you mean security", 1, lambda: cni(n1, "ADD", "a", securty="www"))
check("a refused ADD leaves nothing", not ports(n1, "cni") and "eth0" not in n1.run("ip -n a link"))
n1.run("selvage attach acme/web --address 10.0.1.2; sysctl net.ipv4.ip_forward=1")
wishes = {"ips": ["10.0.1.80/24"], "mac": "02:00:00:00:00:80", "bandwidth": {"egressRate": 10_000_000, "egressBurst": 2**32 - 1}}
result = cni(n1, "ADD", "a", security="www", runtimeConfig={**published, **wishes})
port = ports(n1)["a"]
check("ADD takes address, MAC and rate", (address(port), port["mac"], port["qos"]) == ("10.0.1.80", wishes["mac"], {"egress": ["10M"]}))
n1.run("ip netns exec a busybox httpd -h /srv/tiny/www")
check("the port is published, on the host and to others", serves(n1, "127.0.0.1:8080", "192.0.2.1:8080") and serves(n2, "192.0.2.1:8080"))
n1.run("nft flush ruleset")
check("also after a flush of all rules", serves(n2, "192.0.2.1:8080"))
refused("an address is given once", "belongs to acme/web/a", 1, lambda: cni(n2, "ADD", "b", runtimeConfig={"ips": ["10.0.1.80"]}))
first = cni(n2, "ADD", "b")
check("containers reach each other", n2.run(f"ip netns exec b curl -sS -m 10 10.0.1.80 [{port['addresses'][1].split('/')[0]}]") == "hello\nhello")
refused("but only as their groups allow", "100% packet loss", 1, lambda: n2.run("ip netns exec b ping -c 1 -W 0.3 10.0.1.80"))
n2.run("ip netns exec b ping -c 1 -W 5 10.0.1.2; ip -n b route add 192.0.2.0/24 via 10.0.1.2; ip route add 10.0.1.0/24 via 192.0.2.1")
for target in "192.0.2.1", "192.0.2.2":
    refused(f"a leg doesn't lead to {target}", "100% packet loss", 1, lambda: n2.run(f"ip netns exec b ping -c 1 -W 0.3 {target}"))
check("nor did a ping arrive there", n2.run("nstat -asz IcmpInEchos").split()[2] == "0")
cni(n1, "CHECK", "a", prevResult=result)
n1.run("ip -n a route del default")
refused("CHECK finds a lost route", "0.0.0.0/0", 1, lambda: cni(n1, "CHECK", "a", prevResult=result))
check("DEL may be repeated", cni(n2, "DEL", "b") == cni(n2, "DEL", "b") and "b" not in ports(n1))
check("a container gets its address back", cni(n2, "ADD", "b")["ips"] == first["ips"])
cni(n2, "ADD", "c")
cni(n2, "ADD", "d")
cni(n2, "GC", **{"cni.dev/valid-attachments": [{"containerID": name, "ifname": "eth0"} for name in "cd"]})
check("GC takes what isn't listed, on its own host", set(ports(n1, "cni")) == set("acd"))
n2.run("ip netns delete c")
check("a port without its interface is collected", wait_for(lambda: set(ports(n1, "cni")) == set("ad"), 30, "the collection"))

# A machine that migrates, as Proxmox shows it: a tap in a bridge on both hosts, and a silent machine on the second.
HOOK = "sh /usr/share/doc/selvage/examples/proxmox-hook 1"
for host in hosts:
    host.run(f"""ip netns add vm; ip link add vmbr9 up type bridge
        ip link add tap1i0 master vmbr9 up type veth peer name eth0 address 52:54:00:00:00:11 netns vm
        ip -n vm link set eth0 addrgenmode none; ip -n vm link set eth0 up; ip -n vm address add 10.0.1.11/24 dev eth0; {HOOK} post-start""")
n1.run("ping -c 1 -W 5 10.0.1.11")
check("a second binding waits", ports(n1)["vm1"]["next"] == {"host": "n2", "interface": "tap1i0"})
n2.run("ip netns exec vm ping -c 1 -w 10 10.0.1.2")
check("and takes over with the first frame", wait_for(lambda: ports(n1)["vm1"]["host"] == "n2", 10, "the move"))
n1.run(f"{HOOK} post-stop")
check("the old host doesn't take it away", ports(n1)["vm1"]["host"] == "n2")

n2.run("selvage attach acme/web --address 10.0.1.3; ip link add clash type bridge; ip address add 10.7.0.1/24 dev clash")
n2.run("selvage apply -", NETWORK.replace("subnet: [", "subnet: [10.7.0.0/24, "))
refused("a leg must not hide the host's own network", "overlaps", 1, lambda: n2.run("selvage attach acme/web --address 10.7.0.3"))
check("the leg stays as it was", address(ports(n2)["n2"]) == "10.0.1.3" and n2.run("ping -c 1 -w 10 10.0.1.2"))
check("detach takes the leg away", "10.0.1." not in n2.run("selvage detach acme/web; ip address"))
check("unbind tells who frees a container's address", "selvage delete port acme/web/d" in n2.run("selvage unbind acme/web/d 2>&1"))
# As a boot does, the removal takes all interfaces along.
n1.run(f"apt-get remove -qy selvage; {INSTALL} /opt/deb/selvage_*")
check("after a new installation the node is back with its leg", wait_for(lambda: n1.run("ping -c 1 -w 2 10.0.1.11"), 30, "an answer"))
n1.run("ip link delete vmbr9; ip link delete tap1i0; apt-get purge -qy selvage")
after = n1.run(TRACES)
check(f"purge leaves nothing {' '.join(set(after.split()) - set(before.split()))}", after == before)
refused("STATUS fails without a quorum", '"code":50', 1, lambda: wait_for(lambda: n2.run("! selvage cluster status && echo none"), 30, "no leader") and cni(n2, "STATUS"))
finish()
