"""The static binary and what is made of it, on systems other than the one that built it."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from harness import crashes
from harness.processes import run
from harness.scripts import Script, case, released_binary, scripts
from harness.settings import BINARY, BUILD, EXAMPLES, RELEASES, ROOT
from pytest import fixture, mark, param

pytestmark = [mark.platforms, mark.needs("root", "swiftc")]
OPENRC = Script("Integrations/openrc.sh")
ARM64 = Script("Guests/arm64.sh")


@fixture(scope="module")
def static(tmp_path_factory):
    # CI has linked the binary for the image, and its test jobs have no object files.
    if os.environ.get("BUILT") and (linked := ROOT / ".build/static/selvage").exists():
        return linked
    binary = tmp_path_factory.mktemp("static") / "selvage"
    subprocess.run([ROOT / "Packaging/link-static", BUILD, binary], check=True)
    return binary


def in_bare_root(root, binary, script):
    """Runs a script in a root file system that has BusyBox, the binary, the examples, and what is in `root` already."""
    for directory in "bin", "dev", "etc", "proc", "sys", "run", "tmp", "var/tmp", "old":
        (root / directory).mkdir(parents=True, exist_ok=True)
    shutil.copy("/bin/busybox", root / "bin")
    shutil.copy(binary, root / "bin")
    shutil.copytree(EXAMPLES, root / "examples")
    # A chroot can't create user namespaces.
    enter = """mount --bind $0 $0; cd $0; mount --rbind /dev dev; mount -t proc proc proc; mount -t sysfs sys sys
        bin/busybox pivot_root . old; /bin/busybox --install -s /bin; /bin/umount -l /old; exec /bin/sh -ec "$1" """
    return run("unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", enter, root, script, TMPDIR="/tmp")


def add_programs(root, *programs):
    for file in {*programs, *re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *programs], text=True))}:
        copy = root / Path(file).relative_to("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)


@mark.parametrize("example", [
    param(file, id=file.stem, marks=[mark.long] * (file.stem != "hello")) for file in sorted(EXAMPLES.glob("*.yaml"))])
def test_example_in_a_bare_root(static, work, example):
    if re.search(r"^ +(outside|fabric|lans):", example.read_text(), re.MULTILINE):
        daemons = [f"/usr/lib/frr/{name}" for name in ("zebra", "bgpd", "bfdd", "staticd", "ospfd", "ospf6d")]
        add_programs(work, "/usr/sbin/nft", "/usr/sbin/bird", "/usr/bin/gobgpd", "/usr/bin/vtysh", *daemons)
        # Red Hat's place for the daemons.
        (work / "usr/libexec").mkdir()
        (work / "usr/lib/frr").rename(work / "usr/libexec/frr")
        (work / "etc").mkdir()
        for name in "passwd", "group", "protocols":
            shutil.copy(f"/etc/{name}", work / "etc")
    assert re.search(r"(\d+) of \1 as expected", in_bare_root(work, static, f"selvage lab up /examples/{example.name}; selvage lab down"))


@mark.heavy
@mark.needs("rpmbuild")
def test_release_files(static, work):
    run("Packaging/dist", BINARY, static, work)
    assert run("sh", "-c", f"cd {work} && tar -xf *.tar.gz && sha256sum -c SHA256SUMS").count(": OK") == 6
    binary = next(work.glob("*/selvage"))
    headers = run("readelf", "--program-headers", "--dynamic", binary)
    assert "Position-Independent" in headers
    assert "INTERP" not in headers
    assert "NEEDED" not in headers
    assert "libssl" in run("dpkg-deb", "--field", next(work.glob("selvage_*.deb")), "Depends")
    notices = (binary.parent / "THIRD-PARTY.txt").read_text()
    assert {"glibc", "libnl3", "openssl", "sqlite3", "libyaml", "swift", "swift-nio"} <= set(re.findall(r"(?m)^(\S+) +\d", notices))
    assert "GNU LESSER GENERAL PUBLIC LICENSE" in notices


@mark.long
@mark.heavy
@mark.needs("addr2line")
def test_release_files_resolve_a_crash(static, cluster, work):
    """As a maintainer would, with only the log line and the archive of debug symbols."""
    run("Packaging/dist", BINARY, static, work / "dist")
    run("sh", "-c", f"cd {work} && tar -xf dist/*.tar.gz && tar -xf dist/*.debug.tgz")
    released = next(work.glob("selvage-*-linux-*/selvage"))
    assert ".symtab" not in run("readelf", "--sections", released)
    planted_at = crashes.plant_trap(released, f"{static}.debug")
    cluster.use_binary(released)
    report = crashes.run_into_trap(cluster)
    symbols = work / f".build-id/{report['build'][:2]}/{report['build'][2:]}.debug"
    assert planted_at in crashes.source_lines(symbols, report["stack"].split()[:1])


@mark.long
@mark.alone
@scripts(*(case(f"Integrations/{name}.py") for name in ("install", "image", "copied_file")))
def test_on_debian_13(static, script):
    script.run(STATIC=static, RELEASED=released_binary(RELEASES[0]))


@mark.long
def test_openrc(static):
    OPENRC.run(static, binary=False)


@mark.long
def test_apparmor_rules_compile(work):
    (work / "profile").write_text(f'profile bgpd {{\n  include "{ROOT}/Packaging/frr.apparmor"\n}}\n')
    run("/sbin/apparmor_parser", "--skip-kernel-load", "--skip-cache", work / "profile")


@mark.long
@mark.alone
@mark.timeout(7200, func_only=True)
def test_arm64():
    run("Packaging/cross-arm64")
    ARM64.run(binary=False)
