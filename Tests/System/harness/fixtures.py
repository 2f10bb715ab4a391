"""Fixtures for tests with real nodes. A node that crashes fails the test."""

import tempfile
from pathlib import Path

import pytest

from harness.lab import Lab
from harness.lan import LAN
from harness.nodes import IsolatedCluster, private_switch
from harness.settings import BINARY
from harness.shared_lan import SharedLAN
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


@pytest.fixture(scope="module")
def module_lan():
    """Like `lan`, but it lasts for a module. The module's fixture `shared_hosts` starts the hosts, and returns it."""
    require("root", "namespaces", "ip", "nft")
    with tempfile.TemporaryDirectory(prefix="selvage-") as directory, private_switch():
        Path(directory).chmod(0o755)
        lan = SharedLAN(str(BINARY), directory)
        try:
            yield lan
        finally:
            lan.stop()


@pytest.fixture
def shared_lan(shared_hosts):
    """The running hosts that a module's tests share. This test's objects go into the tenant `shared_lan.tenant`."""
    with shared_hosts.visit():
        yield shared_hosts
