"""A running lab, driven by the commands and routes of the manual."""

import http.client
import json
import os
import socket
import subprocess


class Broken(Exception):
    """A rule doesn't hold."""


class Lab:
    def __init__(self, binary, name):
        self.binary = binary
        self.name = name
        runtime = os.environ.get("XDG_RUNTIME_DIR")
        base = f"{runtime}/selvage-labs" if runtime else f"/tmp/selvage-labs-{os.getuid()}"
        self.directory = f"{'/run/selvage-labs' if os.getuid() == 0 else base}/{name}"
        # Seconds by which the true time is ahead of this computer's, after the cluster was switched off.
        self.time_passed = 0

    def command(self, verb, *words):
        return [self.binary, "lab", verb, "--lab", self.name, *map(str, words)]

    def run(self, verb, *words):
        done = subprocess.run(self.command(verb, *words), capture_output=True, text=True, timeout=150, check=False)
        if done.returncode:
            raise Broken(f"selvage lab {verb} {' '.join(map(str, words))}: {done.stdout}{done.stderr}")
        return done.stdout

    def at(self, place, *command):
        return self.run("exec", place, "--", *command)

    def socket(self, host):
        return f"{self.directory}/{host}.sock"

    def request(self, host, method, path, body=None, seconds=4):
        """The node's answer, or None if it gave none or refused."""
        connection = http.client.HTTPConnection("selvage")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(seconds)
        try:
            connection.sock.connect(self.socket(host))
            text = None if body is None else json.dumps(body)
            connection.request(method, path, text, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return json.load(answer) if answer.status < 300 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def process(self, host):
        """The process ID of a host's node."""
        status = self.request(host, "GET", "/v1/node/status", seconds=10)
        if not status:
            raise Broken(f"the node of {host} doesn't answer")
        return status["processID"]

    def stop(self, host):
        """Stops a node as systemd does."""
        process = self.process(host)
        waiting = f"kill {process}; for _ in $(seq 300); do [ -e /proc/{process} ] || exit 0; sleep .1; done; exit 1"
        self.at(host, "sh", "-c", waiting)

    def set_clock(self, hosts, error=0):
        offset = self.time_passed + error
        self.run("clock", ",".join(hosts), "--ahead" if offset >= 0 else "--behind", f"{abs(offset)}s")
