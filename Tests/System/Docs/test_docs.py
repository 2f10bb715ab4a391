"""The manual: its links, its examples, the generated CLI reference, and the README and tutorials in a lab.

Cluster/manual.py runs the README's installation and the first-cluster tutorial, which need hosts with systemd.
"""

import json
import os
import re
import subprocess
import time

from harness import markdown
from harness.markdown import PAGES
from harness.processes import OWNER, run
from harness.settings import BINARY, ROOT
from pytest import fixture, mark

pytestmark = [mark.docs]
INDEX = ROOT / "docs/README.md"
LAB_TUTORIALS = [page for page in sorted(ROOT.glob("docs/tutorials/*.md")) if page.stem != "first-cluster"]
RETRY_SECONDS = 60


def assert_none(problems):
    assert not problems, "\n".join(["", *map(str, problems)])


@mark.quick
def test_links():
    assert_none([link for page in PAGES for link in markdown.broken_links(page)])


@mark.quick
def test_links_of_the_installed_manual(work):
    run("Packaging/copy-docs", work)
    pages = list(work.rglob("*.md"))
    assert len(pages) >= len(PAGES)
    assert_none([link for page in pages for link in markdown.broken_links(page)])


@mark.quick
def test_the_index_lists_every_page():
    assert_none(set(ROOT.glob("docs/*/*.md")) - {file for file, _ in markdown.local_links(INDEX)})


@mark.quick
def test_pages_that_the_program_names_exist():
    mentions = run("grep", "-rIoE", r"\bdocs/[a-z0-9./-]+\.md", "Sources", "Packaging", "cluster-examples", "Makefile")
    assert_none([line for line in mentions.splitlines() if not (ROOT / line.rpartition(":")[2]).exists()])


@mark.quick
def test_the_cli_reference_is_current():
    is_current = run("Packaging/cli-reference", BINARY) == (ROOT / "docs/reference/cli.md").read_text()
    assert is_current, "run: make reference"


@mark.quick
def test_manifests_are_valid():
    """A YAML block with `tenants:` is a whole manifest, unless `<!-- fragment -->` precedes it."""
    results = [
        (page, subprocess.run([BINARY, "check", "-"], input=block.text, text=True, capture_output=True, check=False))
        for page in PAGES for block in markdown.code_blocks(page)
        if block.language == "yaml" and re.search("(?m)^tenants:", block.text) and block.directive != "fragment"
    ]
    assert results
    assert_none([f"{page}: {result.stderr}" for page, result in results if result.returncode])


def unknown_words(command, words):
    """The subcommands and long options in `words` that the command doesn't have."""
    children = {child["commandName"]: child for child in command.get("subcommands", [])}
    if words and words[0] in children:
        return unknown_words(children[words[0]], words[1:])
    if command.get("defaultSubcommand"):
        return unknown_words(children[command["defaultSubcommand"]], words)
    if children:
        return [word for word in words[:1] if re.fullmatch("[a-z][a-z-]*", word)]
    options = {"--" + name["name"] for argument in command["arguments"] for name in argument.get("names", [])}
    return [word for word in words if re.fullmatch("--[a-z-]+", word) and word not in options]


@mark.quick
def test_commands_and_options_exist():
    root = json.loads(subprocess.check_output([BINARY, "--experimental-dump-help"]))["command"]
    lines = [(page, line) for page in PAGES for line in re.findall(r"(?m)(?:^|\$ |`|sudo )selvage ([^`|;&#()\n]*)", page.read_text())]
    assert lines
    assert_none([f"{page}: selvage {line}" for page, line in lines if unknown_words(root, line.partition(" -- ")[0].split())])


@fixture
def shell(work):
    """The start of a command line that runs bash with a private /run and network, so that it finds no other lab or node."""
    setup = "mount -t tmpfs -o mode=755 tmpfs /run && ip link set lo up && echo ready && cat"
    with subprocess.Popen(["unshare", "--mount", "--net", "sh", "-c", setup], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"ready\n"
        prefix = ["nsenter", f"--target={holder.pid}", "--mount", "--net", "env", "--ignore-environment", f"--chdir={work}",
                  f"HOME={work}", f"{OWNER}={os.environ[OWNER]}", f"PATH={BINARY.parent}:{os.environ['PATH']}", "bash", "-c"]
        yield prefix
        subprocess.run([*prefix, "selvage lab down --all"], check=False)


def run_step(shell, command, shown, work):
    """Returns what is wrong with a command's result, or None. A trailing `# exits with status N` sets the expected status."""
    expected_status = int((re.findall(r"#.*exits with status (\d+)", command) or [0])[0])
    # A file, because a command that ends with & would keep a pipe open.
    log = work / f".output-{time.monotonic_ns()}"
    with log.open("w") as file:
        status = subprocess.call([*shell, command], stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    output = log.read_text()
    print(f"$ {command}\n{output}")
    if status != expected_status:
        return f"exit status {status}"
    missing = markdown.first_missing_line(shown, output)
    return missing and f"the output lacks: {missing}"


def follow(page, shell, work, skipped=()):
    """Saves each `<!-- file: NAME -->` block, runs each console block, and compares the output.

    Below `<!-- retry -->`, where the text tells the reader to wait, a command is repeated until its output matches.
    """
    command, exports = "", ""
    for block in markdown.code_blocks(page):
        if block.directive.startswith("file: "):
            (work / block.directive.removeprefix("file: ")).write_text(block.text)
        for command, shown in markdown.transcript(block.text) if block.language == "console" else []:
            if command.startswith(skipped):
                continue
            deadline = time.monotonic() + (RETRY_SECONDS if block.directive == "retry" else 0)
            while problem := run_step(shell, exports + command, shown, work):
                assert time.monotonic() < deadline, f"{command}: {problem}"
                time.sleep(0.5)
            if command.startswith("export "):
                exports += command + "\n"
    assert command.startswith("selvage lab down"), "a tutorial must clean up"


@mark.needs("root", "curl", "ping", "/usr/sbin/bird", "/sbin/tc")
@mark.parametrize("page", LAB_TUTORIALS, ids=lambda page: page.stem)
def test_tutorial(page, shell, work):
    follow(page, shell, work)


@mark.needs("root", "curl", "dig", "dnsmasq")
def test_egress_guide(shell, work):
    (work / "cluster-examples").symlink_to(ROOT / "cluster-examples")
    follow(ROOT / "docs/how-to/egress.md", shell, work)


@mark.needs("root", "ping", "nft", "/usr/sbin/bird")
@mark.parametrize("page", sorted(ROOT.glob("docs/concepts/*.md")), ids=lambda page: page.stem)
def test_concept_example(page, shell, work):
    (work / "cluster-examples").symlink_to(ROOT / "cluster-examples")
    follow(page, shell, work)


@mark.needs("root", "make")
def test_readme(shell, work):
    """In a checkout that has been built, and without `selvage` in the PATH."""
    for name in "Makefile", ".ci", "cluster-examples":
        (work / name).symlink_to(ROOT / name)
    (work / ".build/release").mkdir(parents=True)
    (work / ".build/release/selvage").symlink_to(BINARY)
    *enter, bash, option = shell
    follow(ROOT / "README.md", [*enter, "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "BUILT=1", bash, option], work, skipped=("make test",))
