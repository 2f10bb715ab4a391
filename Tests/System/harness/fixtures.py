"""Fixtures for tests with real nodes. A node that crashes fails the test."""

import tempfile
from pathlib import Path

import pytest

from harness.lab import Lab
from harness.lan import LAN
from harness.nodes import IsolatedCluster, private_switch
from harness.settings import BINARY
from harness.skips import require


@pytest.fixture
def work():
    """A temporary directory. Unlike `tmp_path`, it is short enough for Unix sockets, and other users can read it."""
    with tempfile.TemporaryDirectory(prefix="selvage-") as directory:
        Path(directory).chmod(0o755)
        yield Path(directory)


@pytest.fixture
def lab(work):
    """A lab with hosts and workloads. Start it with `lab.up(manifest)`."""
    require("namespaces")
    lab = Lab(work)
    yield lab
    lab.down()


@pytest.fixture
def cluster(work):
    """Nodes without workloads. Start them with `cluster.up(count, flags)`."""
    require("namespaces", "ip", "nsenter")
    cluster = IsolatedCluster(work)
    yield cluster
    cluster.close()


@pytest.fixture
def lan(work):
    """Hosts with one NIC each on a LAN with a router. Start them with `lan.build(count)`. The test runs on the LAN's switch."""
    require("root", "namespaces", "ip", "nft")
    with private_switch():
        lan = LAN(str(BINARY), str(work))
        try:
            yield lan
        finally:
            lan.stop()
