"""Runs the CLI as a user with an empty home directory."""

import os
import subprocess


def selvage(cluster, *arguments, status=0, stdin="", **variables):
    """Runs a command in the cluster's namespace and checks its exit status. Returns its output, or its error if it must fail."""
    environment = os.environ | {"XDG_CONFIG_HOME": cluster.directory} | variables
    done = subprocess.run([cluster.binary, *arguments], input=stdin, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == status, done.stderr + done.stdout
    return (done.stderr + done.stdout if status else done.stdout).strip()
