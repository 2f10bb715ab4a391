"""`.ci/setup` with the real apt and dpkg, in a root directory of their own."""

import fcntl
import os
import re
import subprocess

from harness.processes import run
from harness.settings import ROOT
from harness.skips import USER_NAMESPACE
from pytest import fixture, mark

pytestmark = [mark.package, mark.quick, mark.needs("namespaces", "apt-get", "dpkg-deb")]
PACKAGES = re.search(r'(?m)^build="(.*)"', (ROOT / ".ci/setup").read_text())[1].split()
LOCKS = ["var/lib/dpkg/lock-frontend", "var/lib/dpkg/lock", "var/lib/apt/lists/lock", "var/cache/apt/archives/lock"]


class Debian:
    """A system without the build's packages, and a repository with empty packages of their names."""

    def __init__(self, root):
        self.root, self.repository = root, root / "repository"
        for directory in ("repository", "package/DEBIAN", "package/etc", "etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/log/apt",
                          "var/lib/dpkg/updates", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"):
            (root / directory).mkdir(mode=0o755, parents=True)
        index = [f"{self.build(name)}\n" for name in PACKAGES]
        (self.repository / "Packages").write_text("".join(index))
        (root / "var/lib/dpkg/status").write_text(self.control("dpkg") + "Status: install ok installed\n")
        (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] copy:{self.repository} ./\n")
        (root / "apt.conf").write_text(f"""
            Dir "{root}"; Dir::State::status "{root}/var/lib/dpkg/status"; APT::Sandbox::User "root";
            DPkg::Options {{ "--root={root}"; "--log=/dev/null"; "--refuse-confold"; "--refuse-confdef"; }};""")
        self.environment = os.environ | {"APT_CONFIG": str(root / "apt.conf"), "DPKG_ADMINDIR": str(root / "var/lib/dpkg")}

    @staticmethod
    def control(name):
        return f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: empty\n"

    def build(self, name):
        """Returns the package's entry for the index."""
        (self.root / "package/DEBIAN/control").write_text(self.control(name))
        (self.root / "package/DEBIAN/conffiles").write_text(f"/etc/{name}.conf\n")
        for file in (self.root / "package/etc").iterdir():
            file.unlink()
        (self.root / f"package/etc/{name}.conf").write_text("default")
        file = self.repository / f"{name}.deb"
        run("dpkg-deb", "--root-owner-group", "--build", self.root / "package", file)
        return f"{self.control(name)}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {run('sha256sum', file).split()[0]}\n"

    def lock(self, path):
        """Takes a lock as a package manager does. Closing the returned file releases it."""
        file = (self.root / path).open("w")
        fcntl.lockf(file, fcntl.LOCK_EX)
        return file

    def setup(self, **variables):
        return subprocess.Popen(["unshare", *USER_NAMESPACE, "--net", ROOT / ".ci/setup", "build"], env=self.environment | variables,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def installed(self):
        status = (self.root / "var/lib/dpkg/status").read_text()
        return set(re.findall(r"Package: (\S+)\nStatus: install ok installed", status))


@fixture
def debian(work):
    return Debian(work)


def read_until(process, words):
    output = ""
    for line in process.stdout:
        output += line
        if words in line:
            return line
    raise AssertionError(f"setup ended without saying '{words}':\n{output}")


@mark.parametrize("lock", LOCKS)
def test_setup_waits_for_another_package_manager(debian, lock):
    with debian.lock(lock):
        setup = debian.setup()
        assert f"process {os.getpid()}" in read_until(setup, "waiting for another package manager")
    output = setup.communicate()[0]
    assert setup.returncode == 0, output
    assert debian.installed() >= set(PACKAGES)


def test_setup_gives_up_on_a_lock_that_stays(debian):
    with debian.lock(LOCKS[0]):
        setup = debian.setup(SELVAGE_LOCK_SECONDS="1")
        assert "Let it finish, then try again" in setup.communicate()[0]
    assert setup.returncode == 1


@mark.parametrize("file", ["Packages", f"{PACKAGES[0]}.deb"], ids=["index", "package"])
def test_setup_repeats_a_failed_download(debian, file):
    hidden = (debian.repository / file).rename(debian.root / file)
    setup = debian.setup()
    read_until(setup, "a download failed")
    hidden.rename(debian.repository / file)
    output = setup.communicate()[0]
    assert setup.returncode == 0, output
    assert debian.installed() >= set(PACKAGES)


def test_setup_keeps_a_configuration_file_without_asking(debian):
    file = debian.root / f"etc/{PACKAGES[0]}.conf"
    file.write_text("own")
    setup = debian.setup()
    output = setup.communicate()[0]
    assert setup.returncode == 0, output
    assert file.read_text() == "own"


def test_setup_fails_at_once_for_an_unknown_package(debian):
    (debian.repository / "Packages").write_text(debian.build(PACKAGES[0]))
    setup = debian.setup()
    output = setup.communicate()[0]
    assert setup.returncode == 1
    assert f"Unable to locate package {PACKAGES[1]}" in output and "again" not in output
