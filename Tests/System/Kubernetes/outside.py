#!/usr/bin/python3 -B
"""Runs Kubernetes' control plane for a cluster in a guest, whose single CPU is needed for the nodes. Needs root.

  outside.py COMMAND...

COMMAND starts the guest. It runs in a new network namespace, and must connect the guest to the interface `guest`. Testbeds in
the guest see CONTROL_PLANE in their environment, and send their requests here.
"""
import json
import os
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

ADDRESS, ROUTER, PORT = "198.18.0.2", "198.18.0.1", 7000
IS_OUTSIDE = "CONTROL_PLANE" in os.environ


def request(action, *arguments):
    """Calls a method of `Programs` from the guest."""
    with socket.create_connection((ADDRESS, PORT), timeout=120) as connection, connection.makefile("rw") as stream:
        print(json.dumps([action, *map(str, arguments)]), file=stream, flush=True)
        assert stream.readline() == "done\n", f"the control plane's host failed to {action} {arguments[:1]}"


class Programs:
    """The programs of one cluster at a time. Relative paths are in that cluster's directory."""

    def __init__(self, root):
        self.root, self.directory, self.running = root, root, {}

    def reset(self):
        for program in list(self.running):
            self.stop(program)
        self.directory = Path(tempfile.mkdtemp(dir=self.root))

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def run(self, *command):
        subprocess.run(command, cwd=self.directory, check=True)

    def start(self, program, *arguments):
        with (self.directory / f"{program}.log").open("a") as log:
            self.running[program] = subprocess.Popen([program, *arguments], cwd=self.directory, stdout=log, stderr=log)

    def stop(self, program):
        if process := self.running.pop(program, None):
            process.kill()
            process.wait()


def connect():
    script = f"""
        ip link set lo up
        ip link add guest up type veth peer name cluster
        ip link set cluster up
        ip address add {ADDRESS}/30 dev cluster
        ip route add default via {ROUTER}
        sysctl -qw net.ipv4.conf.guest.rp_filter=1 net.ipv4.conf.guest.arp_ignore=8
        ethtool -K cluster tx off tso off gso off >/dev/null"""
    subprocess.run(["sh", "-ec", script], check=True)


def main():
    if os.getpid() != 1:
        os.environ["PATH"] += os.pathsep + subprocess.check_output([Path(__file__).with_name("programs")], text=True).strip()
        os.execvp("unshare", ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, "-B", *sys.argv])
    connect()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as root:
        programs = Programs(Path(root))

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                action, *arguments = json.loads(self.rfile.readline())
                getattr(programs, action)(*arguments)
                self.wfile.write(b"done\n")

        threading.Thread(target=socketserver.TCPServer((ADDRESS, PORT), Handler).serve_forever, daemon=True).start()
        try:
            return subprocess.run(sys.argv[1:], env=os.environ | {"CONTROL_PLANE": ADDRESS}, check=False).returncode
        finally:
            programs.reset()


if __name__ == "__main__":
    sys.exit(main())
