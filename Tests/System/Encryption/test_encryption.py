"""Encrypted tunnels of the userspace datapath, observed at the switch. The scenes are in Encryption/scenes.py."""

import subprocess
import sys

from harness.scripts import case, scripts
from harness.settings import SYSTEM
from pytest import mark

SCENES = subprocess.check_output([sys.executable, "-B", SYSTEM / "Encryption/encryption.py", "--list"], text=True).split()


@mark.encryption
@mark.heavy
@mark.needs("namespaces")
@scripts(
    *(case("Encryption/encryption.py", scene, name=scene) for scene in SCENES),
    case("Encryption/encryption.py", "sites", STEADY_SECONDS=120, name="sites-steady", marks=[mark.long, mark.alone]),
)
def test_scene(script):
    script.run()
