#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Examples as tenants of one cluster: the tenant acme of nat.yaml becomes nat-acme.

Usage: together.py DIRECTORY EXAMPLE.yaml...

Writes a manifest for each kind of tunnel, DIRECTORY/gre.yaml and vxlan.yaml, and prints a line for each: its name and those of its
examples. The last line, `alone`, names examples that set up hosts, or what is around them, and need a cluster of their own.
"""
import os, re, sys


def sections(text, indent):
    """Blocks below the keys at this depth."""
    pad = " " * indent
    return dict(re.findall(rf"(?ms)^{pad}([\w-]+):([^\n]*\n.*?)(?=^{pad}[\w-]|\Z)", text))


class Cluster:
    def __init__(self):
        self.examples, self.tenants, self.lab = [], "", {}

    def take(self, name, tenants, lab):
        self.examples.append(name)
        own = "|".join(sections(tenants, 2))
        path = re.compile(rf"(?<![\w./-])(?=(?:{own})/)")
        self.tenants += re.sub(rf"(?m)^  (?=(?:{own}):)", f"  {name}-", path.sub(f"{name}-", tenants)).lstrip("\n")
        for key, block in lab.items():
            self.lab[key] = self.lab.get(key, "") + path.sub(f"{name}-", block).split("\n", 1)[1]

    def write(self, tunnel, file):
        lab = "".join(f"  {key}:\n{block}" for key, block in self.lab.items())
        file.write(f"tunnel: {tunnel}\ntenants:\n{self.tenants}lab:\n  hosts: [h1, h2, h3]\n{lab}")


directory, clusters, alone = sys.argv[1], {}, []
for path in sys.argv[2:]:
    name = os.path.basename(path).removesuffix(".yaml")
    with open(path) as example:
        parts = sections(example.read(), 0)
    lab = sections(parts["lab"], 2)
    if parts.keys() <= {"tunnel", "tenants", "lab"} and lab.keys() <= {"hosts", "workloads", "expect", "lans"}:
        del lab["hosts"]
        clusters.setdefault(parts.get("tunnel", "vxlan").split()[0], Cluster()).take(name, parts["tenants"], lab)
    else:
        alone.append(name)
for tunnel, cluster in clusters.items():
    with open(f"{directory}/{tunnel}.yaml", "w") as file:
        cluster.write(tunnel, file)
    print(tunnel, *cluster.examples)
print("alone", *alone)
