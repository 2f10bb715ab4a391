"""The promises of docs/how-to/encryption.md. Each scene gets hosts without a cluster, and the listener at their switch."""
import base64
import os
import re
import subprocess
import tempfile
import time

from rig import SECRET, Guest, Namespace, Shell, apply, found, join, soon
from wire import DATA, long_line, pcap, send, with_data

# isort: split
from checks import check, refused
from cluster import Refused
from pings import Pings
from servers import blocks, page

PORT = 7422


def pings(host, other):
    file = tempfile.mkstemp(dir="/run")[1]
    return Pings(host.machine, other.inner, file, ("-i", "0.01", "-p", SECRET.hex()))


def all_up(*hosts, encrypted=True):
    def states(host):
        return {(tunnel["state"], tunnel["encrypted"]) for tunnel in host.tunnels()}

    return soon(lambda: all(states(host) == {("up", encrypted)} for host in hosts), "tunnels that are up")


def says(host, words):
    return soon(lambda: words in host.status(), f"'{words}' in the status of {host.name}")


def is_held_up(host, reason, **manifest):
    """Applies a manifest until the command gives this reason. It must never succeed."""
    def attempt():
        try:
            apply(host, seconds=3, **manifest)
        except Refused as error:
            return reason in error.text and error.code == 1
        raise AssertionError(f"the switch was done, in place of: {reason}")

    return soon(attempt, reason)


def arrivals(host):
    """ICMP packets that the host's machine has got, damaged ones too."""
    return int(host.machine.run("grep ^Icmp: /proc/net/snmp").splitlines()[1].split()[1])


class Stream:
    """TCP with full segments in both directions."""

    def __init__(self, client, server):
        self.ends = (client.machine, server.machine)
        server.machine.run("iperf3 -s -1 -D; until ss -ltn | grep -q 5201; do sleep .1; done")
        self.process = client.machine.run(f"iperf3 -c {server.inner} --bidir -b 500K -l 8K -t 900 >/dev/null 2>&1 & echo $!")

    def received(self):
        return [sum(map(int, re.findall(r"bytes_received:(\d+)", end.run("ss -ti")))) for end in self.ends]

    def goes_on(self):
        before = self.received()
        return soon(lambda: all(now > then + 50_000 for now, then in zip(self.received(), before)), "progress of TCP")

    def end(self):
        self.ends[0].run(f"kill {self.process}")


def switching(listener, h1, h2):
    found([h1, h2])
    command = next(text for _, text in blocks(page("docs/how-to/encryption.md")) if "encrypt: true" in text).strip()
    for tunnel in "vxlan", "gre":
        apply(h1, tunnel=tunnel)
        for host in h1, h2:
            host.machine.run("ip route flush cache")
        stream = Stream(h1, h2)
        ping = pings(h2, h1)
        stream.goes_on()
        check(f"the listener reads clear {tunnel}", listener.take())
        ping.begin("switching on")
        h2.run(f"{command} --wait-seconds 90 --socket {h2.socket}")
        listener.take()
        check("after the manual's command tunnels show as encrypted", all(" yes " in host.selvage("tunnels") for host in (h1, h2)))
        check("open TCP goes on", stream.goes_on())
        check("machines have learned the MTU", "mtu 1388" in h1.machine.run(f"ip route get {h2.inner}"))
        check("a manifest without the word changes nothing", apply(h1, mtu=1500) and "encrypt: true" in h1.selvage("export"))
        ping.begin("switching off")
        check("the listener reads nothing", not listener.take())
        apply(h1, encrypt=False)
        check("TCP goes on in clear", stream.goes_on() and all_up(h1, h2, encrypted=False) and listener.take())
        check(f"none of {ping.finish()[0]} pings was lost")
        stream.end()
    check("nothing is left", not any(host.run(f"ss -Hlun sport {PORT}; ip xfrm state; ip xfrm policy") for host in (h1, h2)))


def obstacles(listener, h1, h2):
    found([h1, h2])
    for host in h1, h2:
        host.run(f"ip link add other up type vxlan id 1 dstport {PORT}")
        refused("a taken port fails the change", f"{host.name}: can't encrypt", 1, lambda: apply(h1, encrypt=True))
        host.run("ip link delete other")
    check("nothing was stored", "encrypt" not in h1.selvage("export"))
    h2.drop(f"udp dport {PORT}")
    ping = pings(h1, h2)
    ping.begin("a closed port")
    check("a closed port holds the switch up", is_held_up(h1, f"open UDP {PORT}", encrypt=True))
    check("status names it", soon(lambda: "waits for h2" in h1.selvage("status"), "the alarm"))
    refused("doctor names it", f"UDP {PORT} (encrypted tunnels) of h2", 1, lambda: h1.selvage("doctor"))
    h2.run("nft flush ruleset")
    check("once it is open the switch goes on by itself", all_up(h1, h2))
    check(f"none of {ping.finish()[0]} pings was lost")


def missing(listener, h1, h2, h3):
    found([h1, h2, h3])
    soon(lambda: "1 more may fail" in h1.selvage("cluster status"), "three voters")
    h3.stop()
    check("a stopped node holds the switch up", is_held_up(h1, "h3: its node doesn't respond", encrypt=True))
    refused("so it does for a manifest that changes something else", "h3: its", 1, lambda: apply(h1, seconds=1, encrypt=True, tenants={"b": {"bridges": {"b": {}}}}))
    h3.start()
    check("its start ends that", all_up(h1, h2, h3))
    h3.stop()
    check("switching off waits too", is_held_up(h1, "h3: its node doesn't respond", encrypt=False))
    check("and can be taken back without it", apply(h1, encrypt=True) and all(tunnel["encrypted"] for tunnel in h1.tunnels()))
    apply(h1, zones={"far": {"encrypt": False}},
          hosts={"h8": {"zones": {"far": "198.17.0.8"}}, "h1": {"zones": {"default": h1.address, "far": h1.address}}})
    check("status warns of clear tunnels to public addresses", says(h1, "zone far aren't encrypted, and use public") and "warning" not in h2.status())


def keys(listener, h1, h2):
    found([h1, h2], "--encrypt")
    for host in h1, h2:
        host.stop()
        host.start("--tunnel-key-milliseconds 80")
    all_up(h1, h2)
    ping = pings(h1, h2)
    ping.begin("changes of keys")
    goals = {host: host.tunnels()[0]["keyChanges"] + 100 for host in (h1, h2)}
    while any(host.tunnels()[0]["keyChanges"] < goal for host, goal in goals.items()):
        assert ping.settle() < 30_000, "keys don't change"
    ping.begin("nodes that don't reach each other")
    h2.drop("tcp dport 7420")
    check("a key that can't change raises an alarm", says(h1, "is overdue"))
    check(f"100 changes of each key and a lost link lose none of {ping.finish()[0]} pings")
    check("the listener has read nothing since the founding", not listener.take())


def restarts(listener, h1, h2):
    found([h1, h2], "--encrypt")
    ping = pings(h1, h2)
    for host, other in (h1, h2), (h2, h1):
        is_kernel = host.engine == "kernel"
        for signal in 15, 9:
            all_up(h1, h2)
            changes = other.tunnels()[0]["keyChanges"]
            keeps_keys = is_kernel or signal == 15
            ping.begin(f"signal {signal} to {host.name}", may_lose=not keeps_keys)
            other.drop("tcp dport 7420")
            host.stop(signal)
            if keeps_keys:
                ping.begin(f"the start of {host.name}", may_lose=not is_kernel)
            host.start()
            if keeps_keys:
                ping.begin("new keys")
                check(f"{host.engine} engine, signal {signal}: packets go on without a node, and with one that reaches no other")
            else:
                check("a host without keys says so", says(host, f"there is no key for the tunnel to {other.name}"))
            other.run("nft flush ruleset")
            soon(lambda h=host, o=other, n=changes: h.tunnels()[0]["keyChanges"] and o.tunnels()[0]["keyChanges"] > n, "new keys")
    ping.finish()
    check("no sequence number came twice", not any(host.counter("encrypted packets replayed") for host in (h1, h2) if host.engine != "kernel"))
    check("the listener reads nothing", not listener.take())


def members(listener, h1, h2):
    found([h1, h2])
    h2.stop()
    h2.run(f"cp -a {h2.data} {h2.data}.old")
    h2.start()
    soon(lambda: apply(h1, encrypt=True), "encryption")
    both = [pings(h1, h2), pings(h2, h1)]
    listener.take()
    h1.drop("tcp dport 7420")
    h2.drop("tcp dport 7420")
    h2.stop(9)
    h2.run(f"cp {h2.data}/node.json {h2.data}.old; mv {h2.data} {h2.data}.new; mv {h2.data}.old {h2.data}")
    h2.start()
    says(h2, "no leader")
    check("a node whose state is older than the switch sends nothing in clear", h2.tunnels()[0]["encrypted"] and not listener.take())
    h2.stop(9)
    h2.run(f"rm -r {h2.data}; mv {h2.data}.new {h2.data}; nft flush ruleset")
    h1.run("nft flush ruleset")
    h2.start()
    all_up(h1, h2)
    soon(lambda: h1.selvage("cluster remove h2 --yes") or True, "the removal")
    soon(lambda: "keyChanges" not in h1.tunnels()[0], "the end of the keys")
    count = h1.counter("encrypted packets refused")
    before = [arrivals(h1), arrivals(h2)]
    soon(lambda: h1.counter("encrypted packets refused") > count + 50, "packets of the removed host")
    check("a removed host neither sends nor gets", before == [arrivals(h1), arrivals(h2)])
    h2.wipe()
    join(h2, h1)
    for ping in both:
        ping.settle()
        ping.end()
    check("a host that joins while its machine sends shows nothing", not listener.take())


def forgeries(listener, h1, h2):
    def capture(sender, receiver, port):
        listener.latest.clear()
        sender.machine.run(f"ping -c 1 -W 1 -s 700 {receiver.inner} || true")
        return soon(lambda: next(f for f in listener.sent_by(sender, port) if 750 < len(f) < 900), "the ping")

    def deliver(host, frame, data):
        send(f"underlay{host.number}", with_data(frame, data))

    def dropped(host):
        return host.counter("encrypted packets refused") + host.counter("encrypted packets replayed")

    def try_clear(sender, receiver):
        frame = capture(sender, receiver, 4789)
        before = arrivals(receiver)
        deliver(receiver, frame, frame[DATA:])
        check("without encryption a copy reaches the machine", soon(lambda: arrivals(receiver) > before, "the copy"))
        return frame

    def try_encrypted(sender, receiver):
        frame = capture(sender, receiver, PORT)
        data = frame[DATA:]
        altered = [data[:n] + bytes([data[n] ^ 1]) + data[n + 1:] for n in (*range(20), 60, 400, *range(len(data) - 20, len(data)))]
        forged = [*altered, *(data[:n] for n in (20, 32, 61, 62, 400, -17, -16, -4, -1)), data + bytes(4), clear[receiver][DATA:]]
        before, count = arrivals(receiver), dropped(receiver)
        deliver(receiver, clear[receiver], clear[receiver][DATA:])
        # The kernel drops the shortest ones without counting them.
        for packet in [data[:n] for n in (0, 1, 8, 16)] + forged:
            deliver(receiver, frame, packet)
        soon(lambda: dropped(receiver) >= count + len(forged), "the count")
        check(f"{receiver.engine} engine: altered, truncated and clear packets reach no machine", arrivals(receiver) == before)
        count = receiver.counter("encrypted packets replayed")
        for _ in range(4):
            deliver(receiver, frame, data)
        soon(lambda: receiver.counter("encrypted packets replayed") == count + 3, "the count of replays")
        check("the real one arrives once", arrivals(receiver) == before + 1)

    found([h1, h2])
    clear = {h2: try_clear(h1, h2), h1: try_clear(h2, h1)}
    apply(h1, encrypt=True)
    for host, other in (h1, h2), (h2, h1):
        host.run(f"ip neighbor change {other.address} dev eth0 nud permanent")
    # The switch keeps the packets, so that their sequence numbers are new to the receiver.
    Shell().run("for n in 1 2; do bridge link set dev underlay$n isolated on; done")
    try_encrypted(h1, h2)
    try_encrypted(h2, h1)
    Shell().run("for n in 1 2; do bridge link set dev underlay$n isolated off; done")


def ipv6(listener, h1, h2):
    for host in h1, h2:
        host.run(f"ip link set eth1 up; ip address add 2001:db8::{host.number}/64 dev eth1 nodad")
        if not isinstance(host, Guest):
            host.run("ip link delete eth0")
    found([h1, h2], "--encrypt", lambda host: f"--address 2001:db8::{host.number}")
    check("hosts with IPv6 alone carry packets of 1368 bytes", all_up(h1, h2) and h1.reaches(h2, 1368 - 28))
    stream = Stream(h1, h2)
    check("and TCP", stream.goes_on())
    stream.end()
    check("doctor tries it", "encrypted tunnel packets arrive in 2 directions" in h1.run(f"selvage doctor --socket {h1.socket} || true"))
    refused("it can't be switched off", "only encrypted tunnels support IPv6", 1, lambda: apply(h1, encrypt=False))
    check("the listener reads nothing", not listener.take())


def sites(listener, *hosts):
    """The first host is behind one NAT, the others behind another. Packets between them take 30 ms each way."""
    routers = [Namespace("east"), Namespace("west")]
    long_line(routers, 0.030)
    for site, router in enumerate(routers, 1):
        router.run(f"""ip address add 203.0.113.{site}/24 dev wan; sysctl -q net.ipv4.ip_forward=1
            ip link add lan up type bridge; ip address add 192.168.0.254/24 dev lan
            nft add table nat; nft add chain nat in '{{ type nat hook prerouting priority -100; }}'
            nft add chain nat out '{{ type nat hook postrouting priority 100; oif wan masquerade random; ip saddr 192.168.0.0/24 ct status dnat masquerade; }}'""")

    def place(host):
        site, port, private = min(host.number, 2), 7410 + 10 * host.number, f"192.168.0.{host.number}"
        Shell().run(f"ip link set cable{host.number} netns {routers[site - 1].name}")
        routers[site - 1].run(f"""ip link set cable{host.number} up master lan
            nft add rule nat in ip daddr 203.0.113.{site} meta l4proto '{{ tcp, udp }}' th dport {port}-{port + 2} dnat to {private}""")
        host.run(f"ip link set eth1 up; ip address add {private}/24 dev eth1; ip route add default via 192.168.0.254")
        options = f"--address 203.0.113.{site} --any-address"
        return options if site == 1 else f"{options} --tunnel-address {private} --peer-port {port} --api-port {port + 1}"

    found(hosts, "--encrypt", place)
    check("hosts behind NAT reach each other", all_up(*hosts) and all(a.reaches(b, 1388 - 28) for a in hosts for b in hosts))
    stream = Stream(hosts[0], hosts[1])
    check("TCP crosses", stream.goes_on())
    refused("it can't be switched off", "has tunnels through NAT", 1, lambda: apply(hosts[0], encrypt=False))
    check("status is green", soon(lambda: hosts[0].selvage("status --strict"), "a green status"))
    # A busy computer stands still for longer than probes wait, so this is for runs that have it to themselves.
    if seconds := int(os.environ.get("STEADY_SECONDS", "0")):
        # A tunnel to a host that has joined, but whose node hasn't started within three seconds, has already counted as failed.
        before = [[tunnel["failures"] for tunnel in host.tunnels()] for host in hosts]
        time.sleep(seconds)
        check(f"no tunnel has failed in {seconds} s", before == [[tunnel["failures"] for tunnel in host.tunnels()] for host in hosts])
    stream.end()
    check("the listener reads nothing", not listener.take())


def kernel(listener, h1, h2):
    """h1 has the kernel's engine, h2 the other."""
    found([h1, h2], "--encrypt")
    ping = pings(h1, h2)
    secrets = set()
    flush = "ip xfrm policy flush; nft flush ruleset"
    keeper = "kill $(pgrep -x sel-keeper)"
    for damage in flush, "ip xfrm state flush", keeper, "ip link delete sel-esp", "ovs-dpctl del-dp selvage":
        secrets.update(re.findall(r"0x(\w{72})", h1.run("ip xfrm state")))
        h1.run(damage)
        check(f"packets come back after: {damage}", h2.reaches(h1) and ping.settle())
    check("status tells of it", says(h1, "another program"))
    for damage in flush, keeper:
        h1.stop(9)
        h1.run(damage)
        refused(f"silence without a node after: {damage}", "100% packet loss", 1, lambda: h1.machine.run(f"ping -c 3 -W 1 {h2.inner}"))
        h1.start()
        ping.settle()
    ping.end()
    check("a kernel with asynchronous AES receives ChaCha20", "chacha20" in h1.run(f"ip xfrm state list dst {h1.address}"))
    # Without these drivers it receives AES, which is all that this tshark reads.
    h1.run("printf 'install %s /bin/true\\n' aesni_intel ghash_clmulni_intel >/etc/modprobe.d/test.conf")
    ping = pings(h2, h1)
    h1.reboot()
    check("packets come back after a reboot", h1.reaches(h2) and ping.settle())
    h2.stop()
    h2.start()
    soon(lambda: h2.tunnels()[0]["keyChanges"], "a new key")
    ping.settle()
    states = re.findall(r"spi (0x\w+).*?0x(\w{72})", h1.run("ip xfrm state"), re.DOTALL)
    options = [f'-ouat:esp_sa:"IPv4","*","*","{spi}","AES-GCM with 16 octet ICV [RFC4106]","0x{key}","NULL",""' for spi, key in states]
    tshark = ["tshark", "-r", "-", "-d", f"udp.port=={PORT},udpencap", "-oesp.enable_encryption_decode:TRUE", *options]
    shown = subprocess.run([*tshark, "-Y", "vxlan && icmp", "-Tfields", "-e", "data.data"], input=pcap(listener.sent_by(h2, PORT)),
                           capture_output=True, check=True).stdout.decode()
    check("tshark decrypts the userspace engine's packets with the kernel's keys", SECRET.hex() in shown)
    secrets.update(key for _, key in states)
    spellings = [form for key in secrets for raw in [bytes.fromhex(key)[:30]] for form in (raw, raw.hex().encode(), base64.b64encode(raw))]
    for host in h1, h2:
        everything = subprocess.run(host.command("bash", "-c", f"""selvage doctor --bundle /run/bundle; zcat -f /run/bundle; journalctl
            selvage tunnels --json; selvage datapath --json; find {host.data} /run/selvage* -type f | xargs cat"""), capture_output=True, check=False).stdout
        check(f"no key is in the files, logs or reports of {host.name}", b"SQLite" in everything and not any(form in everything for form in spellings))
    h1.run("rm /etc/modprobe.d/test.conf; modprobe aesni_intel")
    for _ in range(2):
        h1.engine, h2.engine = h2.engine, h1.engine
        for host in h2, h1:
            host.stop()
            host.start()
            check(f"and after {host.name} has changed to the {host.engine} engine", ping.settle())
    ping.end()
    check("the listener reads nothing", not listener.take())


def unable(listener, h1, h2):
    """For a kernel with openvswitch but without xfrm interfaces."""
    h2.engine = "kernel"
    found([h1, h2])
    refused("a kernel that can't encrypt fails the change", "h2: can't encrypt", 1, lambda: apply(h1, encrypt=True))
    for engine in "userspace", "kernel", "auto":
        h2.stop()
        h2.engine = engine
        h2.start()
        if engine == "userspace":
            check("the remedy helps", soon(lambda: apply(h1, encrypt=True), "encryption") and h2.reaches(h1))
            listener.take()
        elif engine == "kernel":
            says(h2, "xfrm_interface")
            refused("with the kernel's engine it is silent", "100% packet loss", 1, lambda: h2.machine.run(f"ping -c 2 -W 1 {h1.inner}"))
        else:
            check("left to itself it takes the other engine", h2.reaches(h1))
    check("the listener reads nothing", not listener.take())
