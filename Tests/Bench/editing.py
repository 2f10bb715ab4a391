# SPDX-License-Identifier: Apache-2.0
"""What single edits cost as the topology grows: whole commands, with their previews, against a lab of one host."""

import json
import time
from pathlib import Path

from harness import middle, result, run

LAB = "bench-editing"


def tenant(ports):
    """Ten ports to each bridge and security group. Each group admits the one before it."""
    numbers = range(ports // 10)
    groups = {f"g{n}": {"in": [{"protocol": "tcp", "port": 8000 + n, "group": f"g{max(0, n - 1)}"}]} for n in numbers}
    bridges = {f"b{n}": {"subnet": f"10.0.{n}.0/24", "dhcp": True,
                         "ports": {f"p{p}": {"address": f"10.0.{n}.{10 + p}/24", "security": f"g{n}"} for p in range(10)}} for n in numbers}
    return {"securityGroups": groups, "bridges": bridges, "routers": {"r": {"links": list(bridges), "outside": "hosts"}}}


def editing(options, work):
    file, networks = Path(work, "editing.yaml"), Path(work, "networks.txt")

    def seconds(*arguments):
        began = time.monotonic()
        output = run(options.selvage, *arguments, "--lab", LAB)
        assert "incomplete" not in output and "nothing to change" not in output, output
        return time.monotonic() - began

    file.write_text("{ tenants: {}, lab: { hosts: 1 } }")
    seconds("lab", "up", str(file))
    try:
        guarded = tenant(30) | {"addressGroups": {"blocked": []}, "chains": {"edge": [{"sourceGroup": "blocked", "action": "drop"}]},
                                "expect": [f"b0/p0 cannot reach b{n}/p1 tcp 22" for n in range(3)]}
        guarded["routers"]["r"]["inbound"] = "edge"
        file.write_text(json.dumps({"tenants": {"small": tenant(30), "large": tenant(300), "guarded": guarded}}))
        seconds("apply", str(file))
        turns = range(2 * options.runs - 1)
        rules = [[seconds("add", "security-group", f"{name}/g1", "in", "protocol=tcp", f"port={443 + turn}") for name in ("large", "small")]
                 for turn in turns]
        result("editing.rule.300", middle(row[0] for row in rules), "s", "30-ports", middle(row[1] for row in rules), reach="<= 3 x")

        def label(prefix):
            return middle(seconds("set", "port", "guarded/b0/p0", f"labels.turn={prefix}{turn}") for turn in turns)

        def load(turn):
            lines = (f"{11 + turn}.{n >> 8}.{n & 255}.0/25 ; SBL{n}\n" for n in range(50_000))
            networks.write_text("".join(lines))
            return seconds("set", "address-group", "guarded/blocked", f"addresses=@{networks}")

        before = label("a")
        result("editing.blocklist.50000", middle(map(load, turns)), "s", reach="<= 2")
        result("editing.label", label("b"), "s", "without-blocklist", before)
        seconds("create", "address-group", "small/listed")
        few, many = (seconds("add", "address-group", "small/listed", *(f"{first}.0.{n >> 8}.{n & 255}" for n in range(count)))
                     for first, count in ((11, 800), (12, 8000)))
        result("editing.arguments.8000", many, "s", "800-arguments", few, reach="<= 10 x")
    finally:
        seconds("lab", "down")
