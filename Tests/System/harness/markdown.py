"""Reads the manual's pages: links, headings and code blocks."""

import re
import textwrap
from collections import Counter, namedtuple

from harness.settings import ROOT

PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
FENCE = re.compile(r"(?:^ *<!-- ([^\n]*) -->\n+)?^ *```(\w*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
# `directive` is the HTML comment just above the block, if any.
Block = namedtuple("Block", "directive language text")


def code_blocks(page):
    return [Block(directive, language, textwrap.dedent(text)) for directive, language, text in FENCE.findall(page.read_text())]


def without_code_blocks(page):
    return FENCE.sub("", page.read_text())


def prose(page):
    return re.sub(r"`[^`]*`", "", without_code_blocks(page))


def anchors(page):
    """The fragments that GitHub gives the headings."""
    titles = [re.sub(r"\]\(.*?\)", "", title) for title in re.findall(r"(?m)^#+ (.*)", without_code_blocks(page))]
    slugs = Counter(re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles)
    return {f"{slug}-{number}" if number else slug for slug, count in slugs.items() for number in range(count)}


def local_links(page):
    """Yields the file and the fragment of each link."""
    for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if not re.match(r"\w+:", target):
            path, _, fragment = target.partition("#")
            yield (page.parent / path).resolve() if path else page, fragment


def broken_links(page):
    return [
        f"{page}: {file}#{fragment}" for file, fragment in local_links(page)
        if not file.exists() or (fragment and fragment not in anchors(file))
    ]


def transcript(text):
    """Splits a console block into commands, each with the output lines that follow it."""
    steps = [step.splitlines() for step in re.split(r"(?m)^\$ ", text.replace("\\\n", ""))[1:]]
    return [(lines[0], lines[1:]) for lines in steps]


def first_missing_line(shown, output):
    """The first shown line that the output lacks, in order. Spacing and durations may differ, and `...` matches anything."""
    def normalized(line):
        return " ".join(re.sub(r"\b\d+(\.\d+)? ?(us|ms|s)\b", "DURATION", line).split())

    actual = map(normalized, output.splitlines())
    for line in shown:
        parts = [part.strip() for part in normalized(line).split("...")]
        if any(parts) and not any(re.fullmatch(".*".join(map(re.escape, parts)), each) for each in actual):
            return line
    return None
