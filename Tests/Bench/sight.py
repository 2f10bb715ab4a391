# SPDX-License-Identifier: Apache-2.0
"""What `reach` and expectations cost with many ports: whole commands against a lab of one host."""

import json
import time
from pathlib import Path

from harness import middle, result, run

LAB = "bench-reach"
EXPECTATIONS = ["b0 reaches group db tcp 5432", "b0/p0 cannot reach b1 tcp 22", "outside cannot reach group db"]


def manifest(size, expect):
    """Bridges of a hundred ports behind one router, in two security groups."""
    bridges = {
        f"b{number}": {
            "subnet": f"10.0.{number}.0/24",
            "ports": {
                f"p{port}": {"address": f"10.0.{number}.{port + 10}/24", "security": "db" if number % 2 else "web"} for port in range(100)
            },
        }
        for number in range(size // 100)
    }
    groups = {"web": {"in": [{"protocol": "tcp", "port": 80}]}, "db": {"in": [{"protocol": "tcp", "port": 5432, "group": "web"}]}}
    router = {"links": [{"bridge": name} for name in bridges], "outside": "hosts"}
    return {"securityGroups": groups, "bridges": bridges, "routers": {"r": router}, **({"expect": EXPECTATIONS} if expect else {})}


def reach(options, work):
    file = Path(work, "reach.yaml")

    def seconds(*arguments):
        began = time.monotonic()
        output = run(options.selvage, *arguments, "--lab", LAB)
        assert "incomplete" not in output and "decided" not in output, output
        return time.monotonic() - began

    def apply(tenant):
        file.write_text(json.dumps({"tenants": {"t": tenant}}))
        return seconds("apply", str(file), "--wait", "--wait-seconds", "60")

    file.write_text("{ tenants: {}, lab: { hosts: 1 } }")
    seconds("lab", "up", str(file))
    try:
        for size in 2000, 20000:
            made, changed = {False: [], True: []}, {False: [], True: []}
            for expect in [False, True] * options.runs:
                apply({})
                tenant = manifest(size, expect)
                made[expect].append(apply(tenant))
                tenant["securityGroups"]["web"]["in"][0]["port"] = 443
                changed[expect].append(apply(tenant))
            for name, taken in ("create", made), ("change", changed):
                result(f"reach.{size}.{name}", middle(taken[True]), "s", "without-expect", middle(taken[False]))
            for side in "to", "from":
                result(f"reach.{size}.{side}", middle(seconds("reach", f"--{side}", "t/b1/p50") for _ in range(options.runs)), "s")
    finally:
        seconds("lab", "down")
