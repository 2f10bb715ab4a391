"""The objects behind the `cluster` and `lan` fixtures."""

import contextlib
import shlex
import subprocess
from pathlib import Path

from cluster import Cluster

from harness.lan import LIBC
from harness.settings import BINARY
from harness.skips import USER_NAMESPACE
from harness.waiting import wait_until

CLONE_NEWNET = 0x40000000


@contextlib.contextmanager
def private_switch():
    """Moves this thread, and what it starts, into a new network namespace with a bridge named `switch`."""
    with open("/proc/thread-self/ns/net") as original:
        assert LIBC.unshare(CLONE_NEWNET) == 0, "can't create a network namespace"
        try:
            subprocess.run(["sh", "-ec", "ip link set lo up; ip link add switch up type bridge"], check=True)
            yield
        finally:
            assert LIBC.setns(original.fileno(), CLONE_NEWNET) == 0


class IsolatedCluster(Cluster):
    """Real nodes on the loopback interface of a private network namespace.

    `Cluster` provides `ask(node, *arguments)`, `request`, `get`, `log(node)`, `found`, `join`, `kill` and `leader`.
    """

    def __init__(self, work):
        # Options of `selvage node` for every start.
        self.flags = []
        # The namespace lasts until its standard input is closed.
        self._namespace = subprocess.Popen(
            ["unshare", *USER_NAMESPACE, "--net", "sh", "-ec", "ip link set lo up; echo ready; exec cat"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._namespace.stdout.readline(), "can't create a network namespace"
        user = ["--user", "--preserve-credentials"] if USER_NAMESPACE else []
        self._enter = ["nsenter", f"--target={self._namespace.pid}", *user, "--net", "--"]
        super().__init__(str(work / "selvage-in-namespace"), str(work))
        self.use_binary()

    def use_binary(self, binary=BINARY):
        """Selects the program for later commands and node starts."""
        wrapper = Path(self.binary)
        wrapper.write_text(f'#!/bin/sh\nexec {shlex.join([*self._enter, str(binary)])} "$@"\n')
        wrapper.chmod(0o755)

    def up(self, count=1, flags=()):
        """Starts the nodes n1, n2, ..., waits until all are ready, and returns their names."""
        self.flags = list(flags)
        names = [f"n{number + 1}" for number in range(count)]
        self.found("n1")
        self.wait_until_ready("n1")
        for name in names[1:]:
            self.join(name, "n1", "--role", "voter")
            self.wait_until_ready(name)
        wait_until(lambda: list(self.roles("n1").values()) == ["voter"] * count, "the promotion of all nodes")
        wait_until(lambda: not self.status("n1").get("isChanging"), "the end of the membership change")
        return names

    def start(self, name, *more, wait=True):
        super().start(name, *self.flags, *more, wait=False)
        if wait:
            wait_until(lambda: self.get(name, "/healthz")[0] == 200, f"the start of {name}")

    def wait_until_ready(self, name):
        wait_until(lambda: self.get(name, "/readyz")[0] == 200, f"readiness of {name}")

    def remote_options(self, name, role):
        """Creates an access key, and returns the CLI options that use it over TLS."""
        key = Path(self.directory, role.replace(":", "-") + ".key")
        key.write_text(self.ask(name, "cluster", "keys", "create", key.stem, "--role", role))
        server = f"127.0.0.1:{self.ports[name][1]}"
        return ["--server", server, "--ca", f"{self.data(name)}/authorities.pem", "--access-key", key]

    def execute(self, *command):
        """Runs a program in the nodes' namespace, such as `ip link add`, and returns its output."""
        return subprocess.check_output([*self._enter, *command], text=True)

    def close(self):
        try:
            self.stop()
        finally:
            self._namespace.communicate()
