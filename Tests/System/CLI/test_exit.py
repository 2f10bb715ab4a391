"""How commands exit."""

import os
import pathlib
import subprocess

import pytest
from harness.settings import BINARY

pytestmark = pytest.mark.cluster


def test_openssl_frees_nothing_while_other_threads_may_use_it(tmp_path):
    library = tmp_path / "exit-handlers.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("exit-handlers.c")], check=True)
    command = [BINARY, "cluster", "init", "--data", tmp_path / "node", "--address", "127.0.0.1"]
    done = subprocess.run(command, env=os.environ | {"LD_PRELOAD": str(library)}, capture_output=True, text=True, check=True)
    handlers = [line for line in done.stderr.splitlines() if line.startswith("exit handler:")]
    assert handlers, "the preload library saw nothing"
    assert not [line for line in handlers if "libcrypto" in line]
