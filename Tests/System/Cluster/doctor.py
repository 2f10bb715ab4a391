#!/usr/bin/python3
"""What `selvage doctor` finds on hosts with real nodes, and before they have any.   doctor.py BINARY [CASE...]

DATAPATH=kernel chooses the engine.
"""
import contextlib
import json
import os
import pathlib
import signal
import struct
import subprocess
import sys
import tempfile
import time

from checks import check, finish
from cluster import Refused, wait_for
from hosts import Hosts, isolate

PATIENCE = int(os.environ.get("PATIENCE", "30"))
PATHS = {"tcp", "api", "udp", "tunnel", "mtu", "clock"}


def command(host, *arguments):
    c.place(host)
    return c.places[host].command(c.binary, "doctor", "--data", c.data(host), *arguments, "--json")


def report(output, status):
    result = json.loads(output)
    result["problems"] = [finding for finding in result["findings"] if finding["severity"] == "problem"]
    result["passed"] = {each["check"]: each["summary"] for each in result["passed"]}
    assert status == (1 if result["problems"] else 0) and result["isHealthy"] == (status == 0), output
    assert all(finding["thing"] and finding["reason"] and finding["remedy"] for finding in result["findings"]), output
    return result


def doctor(host, *arguments):
    socket = ["--socket", c.socket(host)] if os.path.exists(c.socket(host)) else []
    done = subprocess.run(command(host, *socket, *arguments), capture_output=True, text=True, timeout=45, check=False)
    assert done.stdout, done.stderr
    return report(done.stdout, done.returncode)


def measured(result):
    """The problems that doctor has found by itself: nodes report theirs when they notice them."""
    return sorted(f"{each['thing']}: {each['reason']}" for each in result["problems"] if each["check"] != "status")


def expect(what, host, condition, *arguments):
    """Runs doctor until its report is as expected. Returns that report."""
    end = time.monotonic() + PATIENCE
    while not condition(result := doctor(host, *arguments)):
        assert time.monotonic() < end, f"{what}: {json.dumps(result, indent=1)}"
        time.sleep(0.2)
    check(what)
    return result


def finds(what, host, *texts, arguments=()):
    """Doctor finds one problem for each text, which has it, and no other."""
    def matches(result):
        return len(found := measured(result)) == len(texts) and all(any(text in each for each in found) for text in texts)
    return expect(what, host, matches, *arguments)


def content(what, host="n1"):
    return expect(what, host, lambda result: result["isHealthy"] and PATHS <= result["passed"].keys())


@contextlib.contextmanager
def dropping(host, *matches, hook="input"):
    rules = "".join(f"add rule inet filter {hook} {match} drop; " for match in matches)
    c.places[host].run("nft", f"add table inet filter; add chain inet filter {hook} {{ type filter hook {hook} priority 0; }}; {rules}")
    yield
    c.places[host].run("nft", "delete table inet filter")


def follow(result, name):
    """Types the command at the end of a remedy."""
    finding = next(each for each in result["problems"] if each["check"] == name)
    words = finding["remedy"].rsplit(": ", 1)[1] if name != "mtu" else finding["remedy"].split("cluster's MTU: ")[1]
    c.places[finding["host"]].run("sh", "-c", words.replace("selvage apply -", f"{c.binary} apply - --wait --socket {c.socket('n1')}"))


def status_of(*arguments):
    try:
        c.ask("n1", *arguments)
    except Refused as error:
        return error.code
    return 0


def clock(host, seconds=None):
    """The file with the offset of a host's clock."""
    path = f"{c.directory}/{host}.clock"
    if seconds is not None:
        with open(os.open(path, os.O_CREAT | os.O_WRONLY), "wb") as file:
            file.write(struct.pack("q", seconds))
    return path


def begin(host, sponsor=None):
    os.environ["SELVAGE_LAB_CLOCK"] = clock(host, 0)
    c.join(host, sponsor) if sponsor else c.found(host)
    del os.environ["SELVAGE_LAB_CLOCK"]


@contextlib.contextmanager
def waiting(host, *visitors):
    """A doctor that waits, and afterwards its report."""
    options = [word for visitor in visitors for word in ("--wait-for", visitor)]
    process = subprocess.Popen(command(host, *options), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        assert "waiting" in process.stderr.readline()
        yield lambda: report(process.communicate(timeout=PATIENCE)[0], process.returncode)
    finally:
        process.kill()
        process.wait()


# MARK: - Hosts without a node

def alone():
    result = doctor("a")
    check("a new host has no problem", result["isHealthy"] and {"disk", "programs"} <= result["passed"].keys())
    check("nor with the socket that its node will have", doctor("a", "--socket", c.socket("a"))["isHealthy"])
    check("and no directory was made", not os.path.exists(c.data("a")))
    hold = "import socket, time; s = socket.create_server(('', 7421)); time.sleep(120)"
    holder = subprocess.Popen(c.places["a"].command(sys.executable, "-c", hold))
    try:
        c.places["a"].run("ip", "link", "add", "vx0", "up", "type", "vxlan", "id", "5", "dstport", "4789")
        finds("programs on our ports are named", "a", f"(process {holder.pid}) is using this port", "(vx0) is using this port")
        check("unless the node won't need these", doctor("a", "--api-port", "8421", "--tunnel", "gre")["isHealthy"])
    finally:
        holder.kill()
        holder.wait()
    c.places["a"].run("ip", "link", "delete", "vx0")
    os.mkdir(small := f"{c.directory}/small")
    done = subprocess.run(["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size=8m tmpfs {small} && exec "$@"', "-",
                           *command("a", "--data", f"{small}/node")], capture_output=True, text=True, check=False)
    check("a small disk is a problem", "only 8 MB are free" in measured(report(done.stdout, done.returncode))[0])


def two_doctors():
    a, b = (c.place(host)[3] for host in "ab")
    with waiting("b", a) as theirs:
        result = doctor("a", b)
        check("two doctors try everything both ways", result["isHealthy"] and PATHS <= result["passed"].keys()
              and all(result["passed"][name].endswith("2 directions") for name in PATHS - {"clock"}))
        check("and the one that waited ends", theirs()["isHealthy"])
    with waiting("b", a) as theirs, dropping("a", "udp dport 4789"), dropping("b", "udp dport 7420", "tcp dport 7421"):
        found = measured(doctor("a", b))
        check("they find what is closed at either end", [each.split(" of ")[0] for each in found] == ["TCP 7421", "UDP 4789 (VXLAN)", "UDP 7420"]
              and a in found[1] and b in found[2] and measured(theirs()) == found)
    with waiting("b", "192.0.2.99"):
        finds("a doctor serves only those that it waits for", "a", "it isn't waiting for", arguments=[b])
    finds("an address without doctor or node", "a", "nothing listens there", arguments=[b])
    for host, address in ("a", "2001:db8::a"), ("b", "2001:db8::b"):
        c.places[host].run("ip", "address", "add", f"{address}/64", "dev", "eth0", "nodad")
    with waiting("b", "2001:db8::a"):
        check("IPv6 is tried too", doctor("a", "2001:db8::b")["passed"]["udp"].endswith("2 directions"))


# MARK: - A cluster

def healthy():
    result = content("a healthy cluster has no problem")
    check("all six directions were tried", all(result["passed"][name].endswith("6 directions") for name in PATHS - {"clock"}))
    check("nodes take no probe for a stranger", all(not c.status(name)["refusals"] for name in c.processes))
    wait_for(lambda: status_of("status", "--strict") == status_of("cluster", "status", "--strict") == 0, PATIENCE, "status 0")
    check("--strict ends with 0")


def before_join():
    token = c.ask("n1", "cluster", "token")
    result = doctor("a", token)
    check("a token shows the way to the cluster", result["isHealthy"] and {"tcp", "api", "mtu", "clock"} <= result["passed"].keys())
    check("but not UDP", [each["check"] for each in result["findings"] if each["severity"] == "unchecked"] == ["udp"])
    secret, addresses = token.split("@")
    other = f"{secret[:-64]}{'0' * 64}@{addresses.split(',')[0]}"
    finds("a token of another cluster", "a", "it belongs to another cluster", arguments=[other])
    with waiting("a", c.places["n1"].address):
        check("a running node visits a new host", doctor("n1", c.places["a"].address)["passed"]["udp"].endswith("8 directions"))


def closed_ports():
    with dropping("n2", "udp dport 7420"), dropping("n3", "udp dport 4789", "tcp dport 7421"):
        result = finds("closed ports are named, each with its host", "n1", "UDP 7420 of n2: no packet from n1, n3 arrives",
                       "UDP 4789 (VXLAN) of n3 at 192.0.2.3: no packet from n1, n2 arrives", "TCP 7421 of n3: connections from n1, n2 time out")
        for name in "udp", "tunnel", "api":
            follow(result, name)
        content("and their remedies work")
    with dropping("n2", "udp dport 7420 ip daddr 192.0.2.3", hook="output"):
        finds("one direction that the sender closes", "n1", "UDP 7420 of n3: n2 can't send to it")


def small_mtu():
    c.places["n2"].run("ip", "link", "set", "eth0", "mtu", "1400")
    result = finds("a card with an MTU of 1400", "n1", "; 1400 bytes do")
    check("is named with the size", [(each["host"], each["passingBytes"]) for each in result["problems"] if each["check"] == "mtu"] == [("n2", 1400)])
    follow(result, "mtu")
    content("and the remedy works")
    c.places["n2"].run("ip", "link", "set", "eth0", "mtu", "1500")
    apply("mtu: 1500")
    with dropping("n3", "ip length > 1372", hook="prerouting"):
        expect("a path that drops large packets silently", "n1", lambda result: any(each.get("passingBytes") == 1372 for each in result["problems"]))


def apply(setting):
    pathlib.Path(file := f"{c.directory}/setting.yaml").write_text(f"{{ {setting}, tenants: {{}} }}")
    c.ask("n1", "apply", file, "--wait")


def gre():
    apply("tunnel: gre")
    with dropping("n2", "meta l4proto gre"):
        finds("closed GRE", "n1", "GRE (IP protocol 47) of n2 at 192.0.2.2: no packet from n1, n3 arrives")
    apply("tunnel: vxlan")


def wrong_clock():
    clock("n3", -3600)
    finds("a clock that is an hour off", "n1", "clock of n3: it is 60 minutes behind n1, n2")
    finds("is also seen before a join", "a", "it is 60 minutes", arguments=["192.0.2.3"])
    clock("n3", 0)


def taken_interface():
    c.machine("n2", "tap0", "52:54:00:00:00:01", "10.0.1.11/24")
    pathlib.Path(file := f"{c.directory}/net.yaml").write_text("tenants: { t: { bridges: { b: { ports: { vm: { host: n2, interface: tap0 } } } } } }")
    c.ask("n1", "apply", file, "--wait")
    c.places["n2"].run("ip", "address", "add", "10.9.9.1/24", "dev", "tap0")
    expect("an address on a bound interface", "n1", lambda result: any("can't use 10.9.9.1" in each["reason"] for each in result["findings"]))
    c.places["n2"].run("ip", "link", "delete", "tap0")
    expect("a node's own problems are findings", "n1", lambda result: any("t/b/vm is not bound" in each["reason"] for each in result["problems"]))
    check("they end status with 1 only if it is strict", (status_of("status"), status_of("status", "--strict")) == (0, 1))
    c.ask("n1", "delete", "bridge", "t/b", "--cascade", "--wait")


def stopped_node():
    c.processes["n3"].send_signal(signal.SIGTERM)
    c.processes.pop("n3").wait()
    finds("a stopped node, seen from another", "n1", "TCP 7420 and 7421 of n3: connections from n1, n2 are refused")
    # An election, or the alarm of an earlier case, may last some seconds more.
    wait_for(lambda: (status_of("cluster", "status"), status_of("cluster", "status", "--strict")) == (0, 1), PATIENCE, "statuses 0 and 1")
    check("ends cluster status with 1 only if it is strict")
    result = finds("and from its own host", "n3", "node n3: no node answers")
    check("which tries the others", result["passed"]["api"].endswith("2 directions") and {"certificate", "clock", "mtu"} <= result["passed"].keys())
    os.rename(key := f"{c.data('n3')}/node.key", f"{key}.away")
    finds("a lost key", "n3", "no node answers", "node.key is missing")
    os.rename(f"{key}.away", key)
    c.start("n3")
    content("all is well when it runs again", "n3")


def hanging_node():
    c.processes["n3"].send_signal(signal.SIGSTOP)
    expect("a node that hangs", "n1", lambda result: any("doesn't respond to n1, n2" in each for each in measured(result)))
    finds("and from its own host", "n3", "node n3: the node did not respond in time")
    c.processes["n3"].send_signal(signal.SIGCONT)


def closed_tcp():
    with dropping("n3", "tcp dport 7420"):
        expect("closed TCP 7420", "n1", lambda result: "TCP 7420 of n3: connections from n1, n2 time out" in measured(result))
        expect("seen from behind it", "n3", lambda result: any("peer port of n3" in each["remedy"] for each in result["problems"]))


WITHOUT_NODES = [alone, two_doctors]
WITH_NODES = [healthy, before_join, closed_ports, gre, wrong_clock, taken_interface, stopped_node, small_mtu]
SLOW = [hanging_node, closed_tcp]


def main():
    cases = WITHOUT_NODES + WITH_NODES + (SLOW if os.environ.get("DEPTH") or sys.argv[2:] else [])
    cases = [case for case in cases if case.__name__ in sys.argv[2:] or not sys.argv[2:]]
    # Hosts get their addresses in this order.
    for host in "n1", "n2", "n3":
        c.place(host)
    if set(cases) - set(WITHOUT_NODES):
        begin("n1")
        begin("n2", "n1")
        begin("n3", "n1")
    for case in cases:
        case()
    finish()


isolate()
with tempfile.TemporaryDirectory(prefix="selvage-doctor-") as directory:
    c = Hosts(os.path.abspath(sys.argv[1]), directory, os.environ.get("DATAPATH", "userspace"))
    try:
        main()
    finally:
        c.stop()
