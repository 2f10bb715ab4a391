"""Real package managers in the sandbox of docs/how-to/egress.md. test_docs.py runs the guide's own commands."""

import contextlib
import hashlib
import shlex
import subprocess
import sys
import zipfile

from harness import markdown
from harness.processes import run
from harness.settings import BINARY, EXAMPLES, ROOT
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = [mark.docs, mark.needs("root", "dnsmasq", "curl", "apt-get")]
WHEEL = "hello-1.0-py3-none-any.whl"


def upstream_resolver():
    """The guide's dnsmasq command."""
    steps = (step for block in markdown.code_blocks(ROOT / "docs/how-to/egress.md") for step in markdown.transcript(block.text))
    command = next(command for command, _ in steps if "dnsmasq" in command)
    return shlex.split(command.partition(" -- ")[2].removesuffix("&"))


def write_mirror(directory):
    """A flat apt repository and a Python package index, with one package each."""
    (directory / "simple/hello").mkdir(parents=True)
    packages = b"Package: hello\nVersion: 1.0\nArchitecture: all\nFilename: hello.deb\nSize: 0\n"
    (directory / "Packages").write_bytes(packages)
    (directory / "Release").write_text(
        f"Date: Sat, 01 Jan 2000 00:00:00 UTC\nSHA256:\n {hashlib.sha256(packages).hexdigest()} {len(packages)} Packages\n")
    with zipfile.ZipFile(directory / "simple/hello" / WHEEL, "w") as wheel:
        wheel.writestr("hello-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: hello\nVersion: 1.0\n")
        wheel.writestr("hello-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")


@fixture
def at(lab, work):
    """Runs a command in a workload that uses its bridge's DNS server. Both sites serve the same packages."""
    def enter(place):
        return [BINARY, "lab", "exec", "--lab", lab.name, place, "--"]

    def call(workload, *command):
        # The empty environment keeps this computer's proxies and package indexes out of the test.
        script = 'mount --bind "$0" /etc/resolv.conf && exec env -i PATH=/usr/bin:/bin PIP_CONFIG_FILE=/dev/null "$@"'
        return subprocess.run(
            [*enter(f"acme/ci/{workload}"), "unshare", "--mount", "sh", "-c", script, work / "resolv.conf", *command],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    write_mirror(work / "www")
    (work / "resolv.conf").write_text("nameserver 10.0.1.1\n")
    lab.up(EXAMPLES / "sandbox.yaml")
    web_server = [sys.executable, "-m", "http.server", "-d", work / "www", "80"]
    with contextlib.ExitStack() as servers:
        for place, command in ("h1", upstream_resolver()), ("world/sites/mirror", web_server), ("world/sites/other", web_server):
            servers.callback(servers.enter_context(subprocess.Popen([*enter(place), *command])).terminate)
        for site in "deb.mirror.example", "other.example":
            wait_until(lambda site=site: call("build", "curl", "-sfm2", site).returncode == 0, site)
        yield call


def test_package_managers_reach_only_the_mirror(at, work):
    run("/usr/bin/python3", "-m", "venv", work / "venv")

    def apt(workload, site):
        root = work / f"apt-{workload}-{site}"
        for directory in "etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt":
            (root / directory).mkdir(parents=True)
        (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] http://{site}/ ./\n")
        (root / "apt.conf").write_text(f'Dir "{root}"; APT::Sandbox::User root; Acquire::Retries 0; Acquire::http::Timeout 2;\n')
        result = at(workload, f"APT_CONFIG={root}/apt.conf", "apt-get", "update", "--error-on=any")
        assert (result.returncode == 0) == any(root.glob("var/lib/apt/lists/*Packages*")), result.stdout
        return result

    def pip(workload, site):
        target = work / f"pip-{workload}-{site}"
        result = at(
            workload, work / "venv/bin/pip", "download", "hello", "--dest", target, "--index-url", f"http://{site}/simple",
            "--trusted-host", site, "--retries=1", "--timeout=1", "--no-cache-dir", "--disable-pip-version-check")
        assert (result.returncode == 0) == (target / WHEEL).exists(), result.stdout
        return result

    # Each tool has a workload of its own, so that it depends on its own lookup.
    for tool, sandboxed, mirror, no_name in (
        (apt, "job1", "deb.mirror.example", "Could not resolve"), (pip, "job2", "pypi.mirror.example", "not known"),
    ):
        for workload, site in (sandboxed, mirror), ("build", "other.example"):
            result = tool(workload, site)
            assert result.returncode == 0, result.stdout
        for site, error in ("other.example", no_name), ("203.0.113.20", "timed out"):
            result = tool(sandboxed, site)
            assert result.returncode and error in result.stdout, result.stdout
