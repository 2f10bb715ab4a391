"""Each manifest in cluster-examples as a lab, checked by its own expectations and by real clients."""

import subprocess
import sys
import tempfile

from harness.scripts import Script
from harness.settings import EXAMPLES, SYSTEM
from pytest import mark, param

pytestmark = mark.examples
CLIENTS = Script("Lab/clients.sh")
FILES = sorted(EXAMPLES.glob("*.yaml"))
# Without root, these examples get their tunnels, uplinks or VLANs by other means.
DIFFERENT_WITHOUT_ROOT = ["encrypted", "multihomed", "routed-underlay", "two-tenants", "vlan-trunk"]


def merge_examples(directory):
    """Writes one manifest per tunnel protocol. Returns the examples of each, and under "alone" those that fit none."""
    output = subprocess.check_output([sys.executable, SYSTEM / "Lab/together.py", directory, *FILES], text=True)
    return {group: names for group, *names in map(str.split, output.splitlines())}


def each_example(in_ci):
    return mark.parametrize("example", [param(file.stem, marks=[] if file.stem in in_ci else mark.long) for file in FILES])


with tempfile.TemporaryDirectory() as scratch:
    GROUPS = merge_examples(scratch)


@mark.parametrize("tunnel", [group for group in GROUPS if group != "alone"])
def test_as_tenants_of_one_cluster(lab, work, tunnel):
    examples = merge_examples(work)[tunnel]
    manifest = work / f"{tunnel}.yaml"
    lab.up(manifest)
    for example in examples:
        CLIENTS.run(example, lab.name, MANIFEST=manifest, TENANTS=f"{example}-")


@each_example(in_ci=GROUPS["alone"])
def test_in_its_own_cluster(lab, example):
    lab.up(EXAMPLES / f"{example}.yaml")
    CLIENTS.run(example, lab.name)


@mark.needs("root")
@each_example(in_ci=DIFFERENT_WITHOUT_ROOT)
def test_as_an_unprivileged_user(lab, example):
    lab.drop_privileges()
    lab.up(EXAMPLES / f"{example}.yaml")
