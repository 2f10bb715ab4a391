# SPDX-License-Identifier: Apache-2.0
"""Finds out which command format a binary writes. Call it inside a network namespace, because it starts a node."""
import functools
import json
import tempfile

from cluster import Cluster, wait_for


@functools.cache
def command_format(binary):
    with tempfile.TemporaryDirectory(prefix="selvage-format-") as directory:
        cluster = Cluster(binary, directory, first_port=17990)
        try:
            cluster.found("n1")
            reply = wait_for(lambda: cluster.ask("n1", "cluster", "upgrade", "--yes", "--json"), 60, "a leader")
            return json.loads(reply)["format"]
        finally:
            cluster.stop()
