"""The object behind the `lab` fixture."""

import os
import pwd
import shutil
import subprocess
import uuid
from pathlib import Path

from cluster import DATAPATH, Refused
from logs import lab_directory

from harness import processes
from harness.settings import BINARY, SYSTEM

AS_NOBODY = [
    "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--no-new-privs",
    "env", "--chdir=/", "-u", "XDG_RUNTIME_DIR", "HOME=/nonexistent",
]


class Lab:
    """A `selvage lab` with a unique name. A command that fails raises `Refused`."""

    def __init__(self, work):
        self.name = f"test-{uuid.uuid4().hex[:8]}"
        self.directory = lab_directory(self.name)
        self._work = work
        self._command = [BINARY]

    def drop_privileges(self):
        """Runs the lab as the user nobody. Needs root; call it before `up`."""
        self._command = [*AS_NOBODY, shutil.copy(BINARY, self._work / "selvage")]
        self.directory = Path(f"/tmp/selvage-labs-{pwd.getpwnam('nobody').pw_uid}", self.name)

    def up(self, manifest, *options):
        """Starts the lab of a manifest, given as text or as a Path, and checks its expectations."""
        file = self._work / "lab.yaml"
        file.write_text(manifest.read_text() if isinstance(manifest, Path) else manifest)
        file.chmod(0o644)
        output = self.run("lab", "up", file, *options)
        assert DATAPATH != "kernel" or " kernel datapath" in output, output
        return output

    def run(self, *arguments, check=True):
        """Runs a `selvage` command against the lab and returns its standard output. `check=False` accepts any exit status."""
        return self._call(*arguments, "--lab", self.name, check=check)

    def at(self, place, *command):
        """Runs a program on a host or in a workload."""
        return self._call("lab", "exec", "--lab", self.name, place, "--", *command)

    def log(self, host):
        return (self.directory / f"{host}.log").read_text()

    def down(self):
        """Ends the lab. Fails if a node has crashed, or if the lab leaves its files or its supervisor behind."""
        if not self.directory.exists():
            return
        processes.run("bash", "-c", '. "$0"; end_lab "$@"', SYSTEM / "Lab/verdicts.sh", self.name, *self._command)
        assert not self.directory.exists(), "`lab down` left the lab's directory"
        for process in processes.owned_by(os.environ[processes.OWNER]):
            assert str(self.directory) not in (process.info["cmdline"] or []), "`lab down` left the supervisor"

    def _call(self, *arguments, check=True):
        done = subprocess.run(
            [*self._command, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if check and done.returncode:
            raise Refused(done.returncode, done.stdout + done.stderr)
        return done.stdout
