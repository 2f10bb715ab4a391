"""The harness can fail. Each test writes a small test module and runs pytest on it."""

import os
import shutil
import signal
import subprocess
import sys
import textwrap

import pytest
from logs import lab_directory

from harness import processes
from harness.settings import BINARY, ROOT, SYSTEM
from harness.waiting import wait_until

pytestmark = [pytest.mark.harness, pytest.mark.needs("namespaces")]
MANIFEST = "{ tenants: { t: { bridges: { b: {} } } }, lab: { hosts: [h1] } }"
# Ends the node of the lab in $1 as a bad pointer would, and waits until the supervisor has noticed.
CRASH = f"""
. {SYSTEM}/Lab/eventually.sh
kill -SEGV "$(pgrep -f "^selvage node --data $1/h1.data")" && eventually 60 grep -q 'the node on h1 exited' "$1/lab.log"
"""


class InnerRun:
    def __init__(self, work):
        self.work = work
        self.lab = lab_directory(f"test-harness-{os.getpid()}")
        for name in "pytest.ini", "conftest.py":
            shutil.copy(ROOT / "Tests" / name, work)
        (work / "crash.sh").write_text(CRASH)

    def module(self, text):
        imports = "import os, pytest, time\nfrom harness.processes import run\nfrom harness.scripts import Script\n"
        (self.work / "test_inner.py").write_text(imports + textwrap.dedent(text))

    def lab_script(self, commands):
        (self.work / "inner.sh").write_text(f"""
            lab={self.lab.name}; . {SYSTEM}/Lab/lib.sh
            echo '{MANIFEST}' >"$work/net.yaml"
            crash() {{ up && bash {self.work}/crash.sh {self.lab}; }}
            echo run >>{self.work}/runs
            {commands}""")
        self.module(f"def test_script(): Script('{self.work}/inner.sh').run()")

    def start(self, *options, **variables):
        environment = os.environ | {
            "PYTEST_ADDOPTS": "", "PYTHONPATH": f"{SYSTEM}:{SYSTEM}/Cluster", "SELVAGE_RESULTS": str(self.work),
            "SELVAGE": str(BINARY), "SELVAGE_TIMING": "", "SWIFT_BACKTRACE": "enable=no", **variables}
        return subprocess.Popen(
            [sys.executable, "-m", "pytest", *options], cwd=self.work, env=environment, stdout=subprocess.PIPE, text=True)

    def expect(self, status, text, *options, **variables):
        process = self.start(*options, **variables)
        output = process.communicate()[0]
        assert process.returncode == status and text in output, output

    def kept(self, name):
        return list(self.work.glob(f"logs/**/{name}"))

    def assert_nothing_is_left(self):
        wait_until(lambda: not processes.owned_by(os.environ[processes.OWNER]), "the end of all processes", seconds=20)
        assert not self.lab.exists()


@pytest.fixture
def inner(work):
    return InnerRun(work)


@pytest.mark.parametrize(("commands", "status", "text"), [
    pytest.param("true", 0, "1 passed", id="success"),
    pytest.param("fail wrong", 1, "FAILED: wrong", id="failure"),
    pytest.param("absent root /etc/passwd; true", 1, "must find nothing", id="forbidden-line"),
    pytest.param("absent root /nonexistent; true", 1, "must find nothing", id="unreadable-file"),
])
def test_script_runs_once(inner, commands, status, text):
    inner.lab_script(commands)
    inner.expect(status, text)
    assert (inner.work / "runs").read_text() == "run\n"
    assert bool(inner.kept("output-*")) == bool(status)


def test_tight_bound_counts_only_with_strict_timing(inner):
    inner.lab_script('[ 50 -le "$(bound 10 100)" ] || fail slow')
    inner.expect(0, "1 passed")
    inner.expect(1, "FAILED: slow", SELVAGE_TIMING="strict")


@pytest.mark.parametrize("ending", ["true", "down"])
def test_crash_fails_a_script(inner, ending):
    inner.lab_script(f"crash; {ending}")
    inner.expect(1, "a node crashed")
    assert inner.kept("h1.log")


@pytest.mark.parametrize("unprivileged", [False, pytest.param(True, marks=pytest.mark.needs("root"))])
def test_crash_fails_the_lab_fixture(inner, unprivileged):
    inner.module(f"""
        def test_crash(lab):
            if {unprivileged}: lab.drop_privileges()
            lab.up({MANIFEST!r})
            run("bash", "{inner.work}/crash.sh", lab.directory)""")
    inner.expect(1, "a node crashed")
    assert inner.kept("h1.log")


def test_crash_fails_the_cluster_fixture(inner):
    inner.module(f"""
        def test_crash(cluster):
            cluster.up()
            cluster.processes["n1"].send_signal({signal.SIGSEGV:d})
            cluster.processes["n1"].wait()""")
    inner.expect(1, "n1 crashed")
    assert inner.kept("n1.log")


def test_timeout_ends_a_command_and_its_daemons(inner):
    inner.module("""
        @pytest.mark.timeout(1, func_only=True)
        def test_hang(): run("sh", "-c", "setsid sleep 600 & sleep 600")""")
    inner.expect(1, "Timeout", "-n", "1")
    inner.assert_nothing_is_left()


@pytest.mark.parametrize("workers", ["0", "1"])
def test_signal_ends_a_lab_that_its_script_leaves(inner, workers):
    inner.lab_script(f"up; trap - EXIT; touch {inner.work}/ready; sleep 600")
    process = inner.start("-n", workers)
    wait_until((inner.work / "ready").exists, "the start of the lab")
    process.terminate()
    process.communicate()
    assert process.returncode == pytest.ExitCode.INTERRUPTED
    inner.assert_nothing_is_left()


def test_skips_are_listed_and_fail_in_ci(inner):
    (inner.work / "skip.sh").write_text("echo 'skipped: no disk'")
    inner.module(f"""
        @pytest.mark.needs("no-such-program")
        def test_a(): pass
        def test_b(): Script("{inner.work}/skip.sh").run()
        def test_c(skipped_part): skipped_part("no network")""")
    reasons = ["a: needs the program no-such-program", "b: no disk", "c: no network"]
    inner.expect(0, "\n".join(f"test_inner.py::test_{reason}" for reason in reasons), "-n", "1")
    inner.expect(1, "2 failed, 1 error", "--fail-on-skip")


def test_run_resumes_and_repeats_failures(inner):
    inner.module("""
        def test_a(): pass
        def test_b(): assert "FIXED" in os.environ
        def test_c(): pass
        def test_d(): pass""")
    inner.expect(1, "1 failed, 1 passed", "--exitfirst")
    inner.expect(1, "1 failed, 3 deselected", "--rerun=failed")
    inner.expect(0, "3 passed", "--rerun=unfinished", "-n", "1", FIXED="1")
    inner.expect(0, "4 deselected", "--rerun=unfinished")


def test_shards_run_each_test_once(inner):
    inner.module("""
        @pytest.mark.parametrize("number", range(5))
        def test_count(number):
            with open("ran", "a") as file:
                file.write(str(number))""")
    for shard, result in ("1/3", "2 passed"), ("2/3", "2 passed"), ("3/3", "1 passed"):
        inner.expect(0, result, f"--shard={shard}", "-n", "2")
    assert sorted((inner.work / "ran").read_text()) == list("01234")
    inner.expect(0, "5 deselected", "--shard=6/6")
    inner.expect(pytest.ExitCode.USAGE_ERROR, "", "--shard=4/3")


@pytest.mark.parametrize("marker", ["alone", "exclusive('port')"], ids=["alone", "exclusive"])
def test_marked_tests_never_overlap(inner, marker):
    inner.module(f"""
        @pytest.mark.{marker}
        @pytest.mark.parametrize("number", range(4))
        def test_critical_section(number):
            os.mkdir("busy")
            time.sleep(0.3)
            os.rmdir("busy")""")
    inner.expect(0, "4 passed", "-n", "2")


def test_the_mock_kubernetes_cluster_needs_only_what_a_guest_has(work):
    """Guests/run.sh copies these directories into a guest without the source tree or any Python package."""
    directories = [shutil.copytree(SYSTEM / name, work / "opt/System" / name) for name in ("Kubernetes", "Cluster", "harness")]
    search_path = os.pathsep.join(map(str, [work / "opt/System", *directories[:2]]))
    processes.run(sys.executable, "-S", "-B", "-c", "import mock_forwarding, mock_watches", PYTHONPATH=search_path)
