"""Servers with a fresh Debian and nothing of Selvage but its package, and the checks that all runtimes share."""
import json
import os
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

HERE = os.path.dirname(os.path.realpath(__file__))
sys.path.append(f"{HERE}/../Cluster")
import servers  # noqa: E402
from checks import check, finish, refused  # noqa: E402, F401
from cluster import Refused, wait_for  # noqa: E402

BINARY = os.path.abspath(sys.argv[1])
INSTALL = "apt-get install -qy --no-install-recommends"
NETWORK = """
tenants:
  acme:
    securityGroups:
      www: { in: [{ protocol: tcp, port: 80 }] }
    pools:
      www: { members: [10.0.1.80] }
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        assign: 10.0.1.100-10.0.1.254
        dhcp: true
        dns: true
        ports:
          vm1: { address: 10.0.1.11/24, uuid: 7f7e8a30-1111-4222-8333-000000000001 }
    routers:
      gw: { links: [{ bridge: web }], vips: [{ address: 203.0.113.10, port: 80, pool: www }] }
"""
# A root file system that serves one page.
TINY = """
mkdir -p /srv/tiny/{bin,sbin,etc,usr,proc,sys,dev,tmp,run,www}; cp /bin/busybox /srv/tiny/bin; chroot /srv/tiny /bin/busybox --install -s /bin
echo root:x:0:0::/:/bin/sh >/srv/tiny/etc/passwd; echo ID=tiny >/srv/tiny/etc/os-release; echo hello >/srv/tiny/www/index.html
"""
SERVE = "/bin/httpd -f -h /www"


def output(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout.strip()


def each(function, items):
    with ThreadPoolExecutor(64) as pool:
        return list(pool.map(function, items))


class Guest:
    def __init__(self, name):
        self.name = name

    def run(self, command, text="", timeout=600):
        done = subprocess.run(["ssh", "-F", f"{os.environ['GUESTS']}/ssh_config", "-oConnectTimeout=90", "-oServerAliveCountMax=30", self.name, "bash -ec " + shlex.quote(command)],
                              input=text, capture_output=True, text=True, timeout=timeout)
        if done.returncode:
            raise Refused(done.returncode, f"{command}\n{done.stderr}{done.stdout}")
        return done.stdout.strip()


def prepare(*roots):
    """Makes the roots while there is a network, then isolates the script and builds the packages."""
    for name in roots if os.getuid() == 0 else ():
        output(f"{HERE}/root", name)
    servers.isolate()
    # Runtimes set sysctls of their networks, make control groups, and use system calls that containers usually lack.
    os.environ.update(SYSTEMD_NSPAWN_API_VFS_WRITABLE="network", SYSTEMD_SECCOMP="0", SYSTEMD_NSPAWN_UNIFIED_HIERARCHY="1")
    output(f"{servers.ROOT}/Packaging/deb", BINARY, os.environ["SELVAGE_ISOLATED"] + "/deb")


def boot(root, count, first=1, options=()):
    """Servers at 192.0.2.FIRST and on, with the packages in /opt/deb and these tests in /opt/tests."""
    shared = [f"--bind-ro={os.environ['SELVAGE_ISOLATED']}/deb:/opt/deb", f"--bind-ro={HERE}:/opt/tests", "--resolv-conf=off"]
    # Overlays don't stack.
    shared += [f"--tmpfs={path}" for path in ("/var/lib/containers", "/var/lib/docker", "/var/lib/containerd")]
    return each(lambda n: servers.Server(BINARY, f"192.0.2.{n}", output(f"{HERE}/root", root), [*shared, *options, f"--hostname=n{n}"]),
                range(first, first + count))


def found(hosts, first=1, network=NETWORK):
    for number, host in enumerate(hosts, first):
        verb = "init" if number == first else "join " + wait_for(lambda: hosts[0].run("selvage cluster token"), 60, "a token")
        host.run(f"selvage cluster {verb} --name n{number} --address 192.0.2.{number}; systemctl enable --now selvage")
    wait_for(lambda: hosts[0].run("selvage apply - --wait", network), 60, "the network")


def cluster(root, first=1):
    """Three nodes, so that one may be away. The last has a leg in acme/web."""
    hosts = boot(root, 3, first)
    each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*; {TINY}"), hosts)
    found(hosts, first)
    hosts[2].run("selvage attach acme/web")
    return hosts


def ports(host, owner=""):
    """The ports of acme/web whose owner begins with a word, by their own names."""
    listed = json.loads(host.run("selvage get ports --device acme/web --json"))
    return {port["name"].split("/")[2]: port for port in listed if port.get("owner", "").startswith(owner)}


def address(port):
    return port["addresses"][0].split("/")[0]


def serves(client, *places):
    return wait_for(lambda: client.run(f"curl -sS --fail-early -m 5 {' '.join(places)}").split() == ["hello"] * len(places), 60, "all pages")


def documented(page, language, containing=""):
    """The first block of a language on a page of the manual."""
    return next(text for own, text in servers.blocks(servers.page(f"docs/{page}")) if own == language and containing in text)


def life(runtime, hosts):
    """Containers on two hosts start, stop, restart and are killed, also while their node is away.

    A runtime has a `title`, the `owner` of its ports, and the commands `run`, `stop`, `start`, `kill`, `remove` and `address`, with {0} for
    the container's name.
    """
    n1, n2, n3 = hosts
    names = [f"c{number}" for number in range(50)]

    def do(verb, some):
        return each(lambda name: hosts[int(name[1:]) % 2].run(getattr(runtime, verb).format(name), timeout=600), some)

    def exactly(what, running):
        wait_for(lambda: set(ports(n3, runtime.owner)) == set(running), 120, f"{what}: a port for each container, and no other")
        known = ports(n3, runtime.owner)
        used = do("address", running)
        assert used == [address(known[name]) for name in running] and len(set(used)) == len(running), used
        wait_for(lambda: sum(host.run("ip -brief link").count("\nsv") for host in hosts) == len(running), 30, "no other interface")
        check(f"{runtime.title}: {what}", not used or serves(n3, *used))

    do("run", names)
    exactly("50 start at once on two hosts, and serve at 50 addresses", names)
    do("remove", names[8:])
    do("stop", names[:2])
    do("kill", names[2:4])
    exactly("removed, stopped and killed ones lose their ports", names[4:8])
    do("start", names[:4])
    exactly("they start again", names[:8])
    n1.run("systemctl stop selvage")
    do("remove", ["c0"])
    n1.run("systemctl start selvage")
    exactly("the port of one that ended while the node was away is collected", names[1:8])
    n2.run("selvage apply -", NETWORK)
    exactly("apply leaves the ports alone", names[1:8])
    do("remove", names[1:8])
    exactly("nothing is left", [])


def domain(number, boots=True, interface=None):
    """The XML of libvirt's guest vmNUMBER, with the manual's interface. See `guest`."""
    interface = interface or documented("how-to/host-bridges.md", "xml", "midonet").replace("000000000001", f"{number:012}")
    system = "<kernel>/srv/kernel</kernel><initrd>/srv/initrd</initrd><cmdline>console=ttyS0 mitigations=off</cmdline>" if boots else ""
    console = f'<serial type="file"><source path="/var/log/libvirt/vm{number}.console"/></serial>' if boots else ""
    return f"""<domain type="qemu"><name>vm{number}</name><memory unit="MiB">{128 if boots else 16}</memory>
        <os><type arch="x86_64" machine="pc">hvm</type>{system}</os><features><acpi/></features>
        <devices>{interface}{console}<controller type="usb" model="none"/><memballoon model="none"/></devices></domain>"""
