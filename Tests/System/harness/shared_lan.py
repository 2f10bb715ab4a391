"""One cluster for the tests of a module that inject no fault. Each test has a tenant of its own there."""

import contextlib
import json
import uuid
from collections.abc import Iterator

from logs import keep_logs

from harness.lan import LAN


class SharedLAN(LAN):
    @contextlib.contextmanager
    def visit(self) -> Iterator[None]:
        """Sets `tenant` to a new name. Afterward, removes that tenant and the namespaces that were added meanwhile."""
        self.tenant = f"t{uuid.uuid4().hex[:6]}"
        places, nodes = set(self.places), dict(self.processes)
        try:
            yield
        finally:
            keep_logs(self.directory)
            for name, process in nodes.items():
                assert process.poll() is None, f"{name} crashed or was stopped; a test that stops nodes needs the fixture `lan`"
            if self.tenant in self.ask("n1", "get", "tenants"):
                self.ask("n1", "delete", "tenant", self.tenant, "--all", "--wait")
            for name in self.places.keys() - places:
                # A server's socket keeps a namespace alive, and with it the host's end of its veth pair.
                place = self.places.pop(name)
                for link in json.loads(place.run("ip", "-json", "link", "show", "type", "veth")):
                    place.run("ip", "link", "delete", link["ifname"])
                place.end()
