"""`selvage install` below a staging directory, and the build's check for libraries. Integrations/install.py has real services."""

import filecmp
import gzip
import shutil
import subprocess

from harness.processes import run
from harness.settings import BINARY, ROOT
from pytest import mark

pytestmark = [mark.package, mark.quick]


def selvage(command, root, *options, status=0):
    done = subprocess.run([BINARY, command, "--root", root, *options], capture_output=True, text=True, umask=0o077, check=False)
    assert done.returncode == status, done.stderr
    return done.stdout + done.stderr


def files(root):
    return {str(path.relative_to(root)): path.lstat().st_ino for path in root.rglob("*") if not path.is_dir()}


def test_install_repair_and_uninstall(work):
    assert "would write" in selvage("install", work, "--dry-run")
    assert not list(work.iterdir())
    selvage("install", work, "--prefix", "/opt/net/")
    for name in "bin/selvage", "bin/mm-ctl", "lib/cni/selvage", "libexec/netavark/selvage":
        assert filecmp.cmp(work / "opt/net" / name, BINARY)
    assert "ExecStart=/opt/net/bin/selvage node" in (work / "usr/lib/systemd/system/selvage.service").read_text()
    assert all(path.stat().st_mode & 0o004 for path in work.rglob("*"))

    (work / "etc/selvage/node.env").write_text("OPTIONS=--threads 2\n")
    before = files(work)
    assert "already installed in /opt/net" in selvage("install", work)
    selvage("uninstall", work, "--dry-run")
    assert files(work) == before
    (work / "opt/net/bin/selvage").write_text("an earlier version")
    selvage("install", work)
    assert [name for name, inode in files(work).items() if before[name] != inode] == ["opt/net/bin/selvage"]

    assert "was edited" in selvage("uninstall", work)
    assert list(files(work)) == ["etc/selvage/node.env"]
    assert not (work / "opt/net").exists()
    assert "isn't installed" in selvage("uninstall", work)


def test_uninstall_of_another_prefix_leaves_the_service(work):
    selvage("install", work, "--prefix", "/opt/old")
    assert "uninstall --prefix /opt/old" in selvage("install", work, "--prefix", "/opt/new")
    expected = {name for name in files(work) if not name.startswith("opt/old")}
    selvage("uninstall", work, "--prefix", "/opt/old")
    assert set(files(work)) == expected


def test_a_link_to_the_prefix_is_the_same_installation(work):
    selvage("install", work)
    (work / "alias").symlink_to("usr/local")
    assert "uninstall" not in selvage("install", work, "--prefix", "/alias")


def test_another_program_with_a_plugins_name_stays(work):
    foreign = work / "usr/local/bin/mm-ctl"
    foreign.parent.mkdir(parents=True)
    foreign.write_text("MidoNet")
    assert "skipped" in selvage("install", work)
    selvage("uninstall", work)
    assert foreign.read_text() == "MidoNet"


def test_failed_install_changes_nothing(work):
    (work / "usr/local/bin").mkdir(parents=True)
    (work / "usr/local/bin/selvage").write_text("an earlier version")
    (work / "etc").write_text("no directory")
    before = files(work)
    assert "/etc/selvage" in selvage("install", work, status=1)
    assert files(work) == before


@mark.parametrize("prefix", ["opt", "/my programs", "/opt/%h", "/opt\nExecStartPre=/bin/true", "/../opt"])
def test_unusable_prefix(work, prefix):
    assert "absolute path" in selvage("install", work / "root", "--prefix", prefix, status=1)
    assert not files(work)


def test_empty_root_is_refused():
    assert "--root is empty" in selvage("uninstall", "", "--dry-run", status=64)


@mark.needs("namespaces")
def test_man_pages_lack_the_host_name(work):
    run("unshare", "--map-root-user", "--uts", "sh", "-c", 'hostname builder17 && "$@"', "sh", ROOT / "Packaging/man-pages", BINARY, work)
    pages = b"".join(gzip.decompress(page.read_bytes()) for page in work.iterdir())
    assert b"Name of the node" in pages
    assert b"builder17" not in pages


@mark.parametrize(("manager", "command"), [("dnf", "dnf install libyaml-devel"), ("apk", "apk add yaml-dev"), ("emerge", "of yaml-0.1")])
def test_build_without_dpkg_names_the_missing_package(work, manager, command):
    (work / manager).symlink_to(shutil.which("false"))
    (work / "pkg-config").write_text('#!/bin/sh\n[ "$2" != yaml-0.1 ]\n')
    (work / "pkg-config").chmod(0o755)
    done = subprocess.run([ROOT / ".ci/setup", "build"], env={"PATH": str(work)}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert command + "\n" in done.stderr
