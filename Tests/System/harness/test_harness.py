"""The harness can fail. Each test writes a small test module and runs pytest on it."""

import os
import shutil
import signal
import subprocess
import sys
import textwrap

import pytest
from logs import lab_directory

from harness import durations, processes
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

    def order(self):
        """What the tests have appended to the file `ran`."""
        return (self.work / "ran").read_text().split()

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


RECORDING = """
    @pytest.fixture(autouse=True)
    def record(request):
        with open("ran", "a") as file:
            print(request.node.name.removeprefix("test_"), file=file)
"""


def with_durations(inner, markers, **seconds):
    tests = [f"    {markers.get(name, '')}\n    def test_{name}(): pass\n" for name in seconds]
    inner.module(RECORDING + "".join(tests))
    (inner.work / durations.FILE).write_text("".join(f"{each} test_inner.py::test_{name}\n" for name, each in seconds.items()))


def test_large_and_long_tests_start_first(inner):
    with_durations(inner, {"d": "@pytest.mark.heavy", "e": "@pytest.mark.background"}, a=1, b=90, c=9, d=2, e=1)
    inner.expect(0, "5 passed")
    assert inner.order() == list("edbca")


def test_shards_balance_the_durations_of_the_selected_tests(inner):
    with_durations(inner, {"a": "@pytest.mark.long", "e": "@pytest.mark.heavy"}, a=500, b=10, c=20, d=25, e=30)
    inner.expect(0, "1 passed", "-m", "system", "--shard=1/2")
    assert inner.order() == ["e"]
    inner.expect(0, "3 passed", "-m", "system", "--shard=2/2")
    inner.expect(0, "5 deselected", "-m", "system", "--shard=2/2", "--rerun=unfinished")


def test_durations_come_from_reports(inner):
    inner.module("""
        @pytest.mark.background
        @pytest.mark.parametrize("name", ["a@b"])
        def test_slow(name): time.sleep(0.2)
        class TestClass:
            def test_method(self): pass
        def test_failing(): assert False""")
    (inner.work / durations.FILE).write_text("7 test_inner.py::test_failing\n8 test_inner.py::test_removed\n")
    inner.expect(1, "1 failed, 2 passed", "-n", "1", "--dist=loadgroup", "--junitxml=junit.xml")
    durations.update(inner.work, [inner.work / "junit.xml"])
    seconds = {test.partition("::")[2]: each for test, each in durations.read(inner.work).items()}
    assert seconds.keys() == {"test_slow[a@b]", "TestClass::test_method", "test_failing"}
    assert seconds["test_failing"] == 7
    assert durations.seconds_of(inner.work, "test_inner.py::test_slow[new]@background") == seconds["test_slow[a@b]"] >= 0.2


@pytest.mark.parametrize("workers", ["0", "2"])
def test_only_marked_tests_wait_for_the_compiler(inner, workers):
    inner.module("""
        @pytest.mark.compiled
        def test_program(): assert os.path.exists("program")
        def test_other(): os.mkdir("other")""")
    inner.expect(0, "2 passed", "-n", workers, "--compile=until rmdir other; do sleep 0.1; done; sleep 0.5; touch program")
    inner.expect(1, "error: no such module", "-n", workers, "--compile=echo 'error: no such module'; false")


def test_a_failure_with_a_new_seed_names_the_command_that_repeats_it(inner):
    inner.module("""
        @pytest.mark.seeded
        def test_search(): print("the script"); assert False""")
    command = "make seeded SELVAGE_SEED=42 ONLY='test_inner.py and test_search'"
    inner.expect(1, command, "-n", "1", SELVAGE_SEED="42")
    assert all(text in (inner.work / "failures.txt").read_text() for text in (command, "the script"))


@pytest.mark.needs("root")
def test_a_shared_cluster_is_clean_for_each_test_and_reports_a_crash(inner):
    inner.module(f"""
        from harness.shop import VM, tenant
        @pytest.fixture(scope="module")
        def shared_hosts(module_lan):
            os.mkdir("built")
            module_lan.build(1)
            return module_lan
        @pytest.mark.parametrize("number", range(2))
        def test_tenant(shared_lan, number):
            assert "b1" not in shared_lan.ask("n1", "export")
            shared_lan.apply({{"tenants": {{shared_lan.tenant: tenant([VM(shared_lan, "vm", "n1", 1, 11)])}}}})
        def test_crash(shared_lan):
            shared_lan.processes["n1"].send_signal({signal.SIGSEGV:d})
            shared_lan.processes["n1"].wait()""")
    inner.expect(1, "3 passed, 1 error", "-n", "2", "--dist=loadgroup")
    assert "n1 crashed" in (inner.work / "failures.txt").read_text()
    assert inner.kept("n1.log")
    inner.assert_nothing_is_left()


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
