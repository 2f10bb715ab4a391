"""Formatting and static checks."""

import re

from harness.processes import WHEN_IDLE, run
from harness.settings import ROOT
from pytest import mark

pytestmark = [mark.lint, mark.quick]
EXPORTED_TYPE = re.compile(r" *(package|public) (final |indirect )?(struct|enum|class|protocol) ")


@mark.background
@mark.needs("git", "shellcheck", "/usr/bin/mypy", "tsc", "python:ensurepip")
def test_scripts():
    run(*WHEN_IDLE, ".ci/lint-scripts")


@mark.background
@mark.needs("swift")
def test_swift_format():
    run(*WHEN_IDLE, "swift", "format", "lint", "--strict", "--recursive", "--parallel", "--configuration", ".swift-format",
        "Package.swift", "Sources", "Tests")


def test_layers():
    run(".ci/lint-layers")


def test_swift_files_name_their_license():
    files = [*ROOT.glob("Sources/**/*.swift"), *ROOT.glob("Tests/**/*.swift")]
    unlicensed = [str(file) for file in files if "SPDX" not in file.read_text().partition("\n")[0]]
    assert not unlicensed, "\n".join(["the first line must name the license:", *unlicensed])


def test_exported_types_are_documented():
    undocumented = []
    for file in ROOT.glob("Sources/**/*.swift"):
        above = ""
        for number, line in enumerate(file.read_text().split("\n"), 1):
            if EXPORTED_TYPE.match(line) and not above.startswith("///"):
                undocumented.append(f"{file}:{number}")
            if not line.lstrip().startswith("@"):
                above = line.lstrip()
    assert not undocumented, "\n".join(["add a comment that says what the type is for:", *undocumented])
