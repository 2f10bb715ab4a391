"""Arbitrary bytes in every parser, for FUZZ_SECONDS."""

import os

from harness.processes import run
from harness.settings import ROOT, SEED
from pytest import mark

SECONDS = int(os.environ.get("FUZZ_SECONDS", "60"))


@mark.fuzz
@mark.long
@mark.seeded
@mark.alone
@mark.timeout(3600 + SECONDS, func_only=True)
def test_parsers():
    run("make", "fuzzer")
    scratch = ROOT / ".build-fuzz"
    (scratch / "corpus").mkdir(exist_ok=True)
    run(scratch / "release/selvage-fuzz", f"-max_total_time={SECONDS}", "-max_len=4096", f"-seed={SEED % 2**31}",
        f"-artifact_prefix={scratch}/", scratch / "corpus", "Tests/Fuzz/Corpus", SWIFT_BACKTRACE="enable=no")
