#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Real nodes that were off for years, whose clocks are wrong or jump, or whose disks are full when a certificate is due.

    clocks.py BINARY [CASE...]

Without a case all run side by side, each in namespaces of its own.
"""
import contextlib
import json
import os
import pathlib
import shutil
import ssl
import struct
import subprocess
import sys
import tempfile
import time

from checks import check, refused
from cluster import Refused, wait_for
from hosts import Hosts, isolate

HOUR = 3600
DAY = 24 * HOUR
YEAR = 365 * DAY
# Seconds for what takes a few on an idle machine.
PATIENCE = 40
NETWORK = "tenants: { acme: { bridges: { web: { ports: { vm1: {}, vm2: {} } } } } }"


class Clocks(Hosts):
    """Hosts that each have a clock of their own."""

    def __init__(self, binary, directory):
        super().__init__(binary, directory)
        self.library, self.shifts = f"{directory}/shifted-time.so", {}
        source = pathlib.Path(__file__).with_name("shifted-time.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.library, source], check=True)

    def place(self, name):
        is_new = name not in self.places
        arguments = super().place(name)
        if is_new:
            self.shift(self.shifts.get(name, 0), name)
            enter = self.places[name].command
            variables = f"LD_PRELOAD={self.library}", f"SHIFTED_TIME={self.directory}/{name}.shift"
            self.places[name].command = lambda *command: enter("env", *variables, *command)
        return arguments

    def shift(self, seconds, *names):
        """Sets clocks to so many seconds ahead of the real one."""
        for name in names:
            self.shifts[name] = seconds
            file = os.open(f"{self.directory}/{name}.shift", os.O_WRONLY | os.O_CREAT, 0o600)
            os.write(file, struct.pack("q", seconds))
            os.close(file)

    def grow(self, voters, learners=()):
        self.found(voters[0])
        for name in voters[1:]:
            self.join(name, voters[0])
        for name in learners:
            self.join(name, voters[0], "--role", "learner")
        for name in voters:
            wait_for(lambda name=name: list(pathlib.Path(self.data(name)).glob("authority-*.key")), PATIENCE, "the key")
        for name in [*voters, *learners]:
            self.changes(name)
        wait_for(lambda: list(self.roles(voters[0]).values()).count("voter") == len(voters), PATIENCE, "all votes")

    def boot(self, shift, *names):
        """Cuts the power of hosts, and starts them at another time."""
        for name in names:
            if name in self.processes:
                self.kill(name)
        self.shift(shift, *names)
        for name in names:
            self.start(name, wait=False)
        for name in names:
            self.until(lambda name=name: self.get(name, "/healthz")[0] == 200, name, f"{name} starts")

    def until(self, condition, name, what, seconds=PATIENCE):
        try:
            return wait_for(condition, seconds, what)
        except AssertionError as error:
            raise AssertionError(f"{error}; the log of {name} ends:\n{self.log(name)[-1200:]}") from None

    def changes(self, name):
        path = f"/v1/bridges/acme/b{time.monotonic_ns()}"
        return self.until(lambda: self.request(name, "PUT", path, {})[0] in (200, 201), name, f"a change by {name}")

    def alarm(self, name, *words, seconds=PATIENCE):
        def find():
            return [alarm for alarm in self.status(name)["alarms"] if all(word in alarm for word in words)]
        return self.until(find, name, f"an alarm with {words}", seconds)

    def calm(self, *names):
        for name in names:
            self.until(lambda name=name: not self.status(name)["alarms"], name, "the end of all alarms")
        return True

    def certificate(self, name):
        return pathlib.Path(self.data(name), "node.crt").read_text()

    def end(self, name):
        """The end of a node's certificate, in seconds since 1970."""
        command = ["openssl", "x509", "-noout", "-enddate", "-in", f"{self.data(name)}/node.crt"]
        return ssl.cert_time_to_seconds(subprocess.check_output(command, text=True).strip().partition("=")[2])

    def is_valid(self, name):
        """Whether OpenSSL accepts a node's certificate by the clock of its host."""
        moment = str(int(time.time()) + self.shifts[name])
        files = f"{self.data(name)}/authorities.pem", f"{self.data(name)}/node.crt"
        command = ["openssl", "verify", "-attime", moment, "-CAfile", *files]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def renews(self, *names):
        return all(self.until(lambda name=name: self.is_valid(name), name, "a valid certificate") for name in names)

    def client(self, name, certificate):
        """Asks a node over TLS, with the real time."""
        base = f"{self.directory}/{certificate}"
        return self.places[name].run(
            "env", "-u", "LD_PRELOAD", self.binary, "get", "bridges", "--server", "127.0.0.1:7421",
            "--ca", f"{self.data(name)}/authorities.pem", "--cert", f"{base}.crt", "--key", f"{base}.key")

    def issue(self, name, client, *options):
        return self.ask(name, "cluster", "certs", "--issue", client, "--out", self.directory, *options)

    def authorities(self, name):
        return sorted(one["state"] for one in self.get(name, "/v1/cluster/authorities")[1]["authorities"])


def two_machines(c, one, other):
    """Returns a function that waits until machines on two hosts reach each other."""
    manifest = pathlib.Path(c.directory, "network.yaml")
    manifest.write_text(NETWORK)
    c.ask("n1", "apply", "--keep", str(manifest))
    first = c.machine(one, "tap1", "02:00:00:00:00:01", "10.0.0.1/24")
    c.machine(other, "tap2", "02:00:00:00:00:02", "10.0.0.2/24")
    c.ask("n1", "bind", "acme/web/vm1", one, "tap1", "--wait")
    c.ask("n1", "bind", "acme/web/vm2", other, "tap2", "--wait")
    return lambda: c.until(lambda: first.run("ping", "-c1", "-W1", "10.0.0.2"), one, "a ping")


def years(c):
    members = "n1", "n2", "n3"
    c.grow([*members, "gone"])
    pings = two_machines(c, "n2", "n3")
    c.kill("gone")
    c.until(lambda: c.ask("n1", "cluster", "remove", "gone", "--yes"), "n1", "the removal")
    for name in members:
        c.changes(name)
    c.boot(5 * YEAR, *members, "gone")
    check("after five years a cluster of three starts and forwards", pings())
    check("it renews its certificates and takes changes", c.renews(*members) and c.changes("n3"))
    check("a removed voter signs a certificate for itself", c.renews("gone"))
    c.until(lambda: "was removed from this cluster" in c.log("gone"), "gone", "a refusal")
    check("and stays out", not c.status("gone").get("leader") and "gone" not in c.roles("n1"))

    c.kill("gone")
    c.boot(11 * YEAR, *members)
    check("after eleven years it forwards and takes changes", pings() and c.changes("n2"))
    check("an alarm names the command", c.alarm("n1", "authority expired", "selvage cluster certs --rotate"))
    known = c.log("gone").count("was removed from this cluster")
    c.boot(11 * YEAR, "gone")
    c.until(lambda: c.log("gone").count("was removed from this cluster") > known, "gone", "a refusal")
    check("the removed voter stays out")
    c.ask("n1", "cluster", "certs", "--rotate")
    check("that command renews all certificates", c.renews(*members) and c.calm(*members))
    c.until(lambda: "is not accepted" in c.log("gone"), "gone", "the end of its authority")
    check("and makes the removed voter's key worthless", c.authorities("n1") == ["active"])


def spare(c):
    c.grow(["n1"], ["n2", "n3"])
    pings = two_machines(c, "n2", "n3")
    # A node stores its state within a moment, and all of it when it is stopped.
    for name in "n2", "n3":
        c.processes[name].terminate()
        c.processes[name].wait(PATIENCE)
    c.kill("n1")
    backup = shutil.copytree(c.data("n2"), f"{c.directory}/backup", ignore=shutil.ignore_patterns("*.sock"))
    c.boot(YEAR, "n2", "n3")
    check("learners with expired certificates forward without a voter", pings())
    c.boot(YEAR, "n1")
    check("they renew when it is back", c.renews("n1", "n2", "n3") and c.calm("n1"))
    c.kill("n2")
    for file in "node.crt", "node.key":
        shutil.copy(f"{backup}/{file}", c.data("n2"))
    c.boot(YEAR, "n2")
    c.until(lambda: "refuses this node: the certificate has expired" in c.log("n2"), "n2", "a refusal")
    check("an expired key from a backup is refused", not c.is_valid("n2"))


def battery(c):
    c.grow(["n1"])
    end = c.end("n1")
    c.issue("n1", "alice")
    c.boot(946_800_000 - int(time.time()), "n1")
    c.changes("n1")
    # Version 0.3.0 has no such alarm, and replaces its certificate meanwhile.
    c.until(lambda: c.end("n1") < end or any("2000-01" in text for text in c.status("n1")["alarms"]), "n1", "an alarm")
    check("a boot in the year 2000 keeps the certificate, and has an alarm", c.end("n1") >= end)
    refused("no client gets a certificate from then", "the clock shows 2000", 1, lambda: c.issue("n1", "bob"))
    for shift in 20 * YEAR, 2 * YEAR:
        c.boot(shift, "n1")
        c.changes("n1")
    c.renews("n1")
    c.boot(0, "n1")
    check("after boots in the past and the future, clients accept it", c.changes("n1") and c.client("n1", "alice"))
    check("and no alarm is left", c.calm("n1"))


def corrected(c):
    c.grow(["n1", "n2"], ["n3"])
    c.boot(-8 * HOUR, "n1", "n2", "n3")
    check("nodes find each other after all clocks were set back", c.changes("n3") and c.calm("n1", "n2", "n3"))


def joining(c):
    c.grow(["n1"])
    for name, shift in ("n2", -600), ("n3", 20 * YEAR):
        c.shift(shift, name)
        c.join(name, "n1", "--role", "learner")
        check(f"a host joins with a clock that is off by {shift} s", c.changes(name))
        check("both have an alarm", all(c.alarm(one, "clocks differ", "n1 has 20", f"{name} has 20") for one in ("n1", name)))
        c.shift(0, name)
        check("which ends when the clock is set", c.calm("n1", name))


def jumps(c):
    names = "n1", "n2", "n3"
    c.grow(names)
    c.issue("n1", "alice")
    before = [c.certificate(name) for name in names]
    c.shift(2 * YEAR, "n2")
    check("a clock that jumps has an alarm on all hosts", all(c.alarm(name, "clocks differ", "n2 has") for name in names))
    check("its node goes by the others' time for clients", c.client("n2", "alice"))
    c.join("n4", "n2", "--role", "learner")
    check("and for tokens and certificates", c.changes("n4") and c.end("n4") < time.time() + 91 * DAY)
    c.kill("n4")
    c.ask("n2", "cluster", "remove", "n4", "--yes")
    check("no certificate was replaced", [c.certificate(name) for name in names] == before)

    c.issue("n1", "leaked", "--days", "1")
    c.ask("n1", "cluster", "certs", "--revoke", "leaked")
    c.ask("n1", "cluster", "certs", "--rotate")
    for name in names:
        c.until(lambda name=name: len(list(pathlib.Path(c.data(name)).glob("authority-*.key"))) == 2, name, "the new key")
    c.shift(2 * YEAR, *names)
    c.renews(*names)
    c.issue("n1", "bob")
    token = c.ask("n1", "cluster", "token")
    c.shift(20 * YEAR, *names)
    check("when all clocks jump, changes go on", c.alarm("n3", "authority expired") and c.changes("n3"))
    c.shift(0, *names)
    check("when they return, clients are accepted again", c.until(lambda: c.client("n3", "alice"), "n3", "an answer"))
    check("the rotation still waits for them", c.authorities("n1") == ["active", "trusted"])
    c.until(lambda: c.client("n1", "alice"), "n1", "an answer")
    refused("a revocation still holds", "was revoked", 1, lambda: c.client("n1", "leaked"))
    refused("a token from the future doesn't", "clock", 1, lambda: c.run("cluster", "join", token, *c.place("n5")))
    c.ask("n1", "cluster", "certs", "--rotate", "--grace-days", "0")
    c.until(lambda: c.authorities("n1") == ["active"], "n1", "the end of the rotation")
    check("a rotation ends certificates that last too long", all(c.end(name) < time.time() + 91 * DAY for name in names))


@contextlib.contextmanager
def small_disk(c, name):
    """Gives a node a disk of 80 MB. Yields a file on it."""
    os.mkdir(c.data(name))
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=80m,mode=700", "disk", c.data(name)], check=True)
    try:
        yield pathlib.Path(c.data(name), "filler")
    finally:
        subprocess.run(["umount", "--lazy", c.data(name)], check=True)


def space(c):
    with small_disk(c, "n1") as filler:
        c.grow(["n1", "n2"])
        c.kill("n2")
        filler.write_bytes(bytes(40 << 20))
        # Without a leader the alarm comes before the node has updated its record, which the alarm then prevents.
        c.boot(0, "n1")
        c.alarm("n1", "MB are left")
        c.boot(0, "n2")
        c.changes("n2")
        filler.unlink()
        check("the alarm of a node that started with little space ends", c.calm("n1") and c.changes("n1"))


def renewal(c):
    with small_disk(c, "n1") as filler:
        c.grow(["n1"])
        c.until(lambda: os.path.exists(f"{c.data('n1')}/flow-state.keys"), "n1", "the last file")
        c.changes("n1")
        before = c.certificate("n1")
        with contextlib.suppress(OSError):
            filler.write_bytes(bytes(80 << 20))
        c.shift(70 * DAY, "n1")
        check("a renewal on a full disk has an alarm", c.alarm("n1", "controller certificate fails", "No space"))
        check("other jobs go on, and the certificate stays", c.alarm("n1", "MB are left") and c.certificate("n1") == before)
        filler.unlink()
        c.until(lambda: c.certificate("n1") != before, "n1", "the renewal")
        c.boot(70 * DAY, "n1")
        check("with space it succeeds", c.renews("n1") and c.changes("n1") and c.calm("n1"))

        c.kill("n1")
        file = pathlib.Path(c.data("n1"), "node.json")
        file.write_text(json.dumps({**json.loads(file.read_text()), "apiAddress": "192.0.2.99:7421"}))
        c.boot(70 * DAY, "n1")
        command = ["openssl", "x509", "-noout", "-ext", "subjectAltName", "-in", f"{c.data('n1')}/node.crt"]
        c.until(lambda: "192.0.2.99" in subprocess.check_output(command, text=True), "n1", "the address")
        check("a certificate follows the addresses of its node")


CASES = {case.__name__: case for case in (years, spare, battery, corrected, joining, jumps, space, renewal)}


def run_here(binary, name):
    isolate()
    with tempfile.TemporaryDirectory(prefix="selvage-clocks.") as directory:
        c = Clocks(binary, directory)
        try:
            CASES[name](c)
        except (AssertionError, Refused) as error:
            sys.exit(f"FAILED  {name}: {error}")
        finally:
            c.stop()


def main():
    binary, names = os.path.abspath(sys.argv[1]), sys.argv[2:] or list(CASES)
    if os.environ.get("SELVAGE_ISOLATED") == "clocks":
        return run_here(binary, *names)
    enter = ["unshare", "--user", "--map-root-user", "--net", "--mount", sys.executable, __file__, binary]
    runs = [
        subprocess.Popen([*enter, name], env={**os.environ, "SELVAGE_ISOLATED": "clocks"}, stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, text=True) for name in names]
    output = "".join(run.communicate()[0] for run in runs)
    failed = sum(run.returncode != 0 for run in runs)
    print(f"{output}{sum(line.startswith('ok') for line in output.splitlines())} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
