# SPDX-License-Identifier: Apache-2.0
"""New connections through router SNAT with the kernel datapath, from one busy client and from many quiet ones."""
import time
from functools import partial

from connections import FAR, Firewall, LinuxRouting, WithPool, start
from harness import inside, machine, reaches, run, wait_for
from turns import compare

QUIET = range(101, 201)


class WithQuietClients(WithPool):
    def make_hosts(self):
        super().make_hosts()
        self.quiet = [f"{self.machines[0]}{number}" for number in QUIET]
        for number, name in zip(QUIET, self.quiet, strict=True):
            machine(name, self.hosts[0], f"q{number}", f"0e:00:00:00:01:{number:02x}", f"10.0.0.{number}/24", "10.0.0.254")


class LinuxSNAT(LinuxRouting, WithQuietClients):
    FILTER = LinuxRouting.FILTER.replace("10.0.0.1,", "10.0.0.0/24,")
    NAT = "table ip nat { chain out { type nat hook postrouting priority 100; oifname tunnel ip daddr 10.0.9.0/24 snat to 10.0.7.100; }; }"

    def connect(self, tunnel):
        super().connect(tunnel)
        inside(self.hosts[0], "sh", "-ec", "; ".join(f"ip route add 10.0.0.{number} dev q{number}" for number in QUIET))


class SelvageSNAT(Firewall, WithQuietClients):
    PORTS = "".join(
        f'          q{number}: {{{{ host: n1, interface: q{number}, mac: "0e:00:00:00:01:{number:02x}", address: 10.0.0.{number}/24, security: client }}}}\n'
        for number in QUIET)
    # Each load has its own address, so that it doesn't find the ports lent to the one before.
    NAT = """        nat:
          - {{ protocol: tcp, destinationPort: 8100, action: snat 10.0.9.100 }}
          - {{ protocol: tcp, destinationPort: 8101, action: snat 10.0.9.101 }}
          - {{ protocol: udp, destinationPort: 53, action: snat 10.0.9.102 }}
          - {{ protocol: udp, destinationPort: 443-449, action: snat 10.0.9.103 }}
"""
    MANIFEST = Firewall.MANIFEST.partition("        nat:")[0].replace("      far:\n", PORTS + "      far:\n") + NAT


def snat(options, work):
    def exchanges(system, are_quiet, port, flags, turn):
        clients = system.quiet if are_quiet else system.machines[:1]
        places = *(f"--from=/run/netns/{client}" for client in clients), f"--to=/run/netns/{system.members[0]}"
        count = int(run(options.tool, "exchanges", *places, *flags, "--destination", FAR, "--port", str(port(turn)), "--seconds", "1"))
        if flags:
            # Nodes sweep UDP entries until these are idle, which must not slow the next turn.
            time.sleep(2 if port(turn) == 53 else 5)
        return count

    systems = [SelvageSNAT(work, options.selvage, "kernel", "selvage"), LinuxSNAT(work, has_nat=True)]
    if options.before:
        systems.append(SelvageSNAT(work, options.before, "kernel", "before"))
    for system in systems:
        start(system, with_servers=False)
        for client in system.quiet:
            wait_for(partial(reaches, client, FAR), 20, f"a path from {client}")
    loads = {
        "quiet": (True, lambda _: 8100, ()),
        "busy": (False, lambda _: 8101, ()),
        "dns": (False, lambda _: 53, ("--udp",)),
        # Each turn has its own port, or a socket could continue a session of the turn before.
        "udp": (False, lambda turn: 443 + turn, ("--udp",)),
    }
    for name, load in loads.items():
        compare(f"connections.snat.{name}", "1/s", {system.name: partial(exchanges, system, *load) for system in systems})
