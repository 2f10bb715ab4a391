"""What Linux delivers, Selvage delivers. What Linux refuses, Selvage refuses. And `selvage trace` says the same.

A test is a round of generated cases that share a cluster. `make parity CASE=...` replays one case.
"""

import contextlib
import os

import pytest
from harness.settings import SEED
from parity import comparison, experiment, manifest
from parity.cases import ROUND_SIZE, Case, generate, in_rounds
from parity.defects import DEFECTS
from parity.intended import INTENDED
from parity.linux import LinuxSite
from parity.overlay import SelvageSite
from parity.plan import Plan
from pytest import mark, param

pytestmark = [mark.parity, mark.needs("root", "namespaces", "nft", "bird")]
REPLAYED = os.environ.get("CASE")
ROUNDS = [[Case.parse(REPLAYED)]] if REPLAYED else in_rounds(generate(SEED))
ROUNDS_IN_CI = 4


class DefectShown(Exception):
    pass


def plans_of(cases):
    return [Plan(case, number) for number, case in enumerate(cases, 1)]


@contextlib.contextmanager
def built(site):
    with contextlib.closing(site):
        site.build()
        yield site


def compare_with_linux(lan, cases):
    """Returns the differences of each case, by plan."""
    plans, found = plans_of(cases), {}
    with built(LinuxSite(plans)) as linux, built(SelvageSite(plans, lan)) as selvage:
        references, records = experiment.run_on(linux, selvage)
        # A failed test shows this output. The counters tell where a lost packet went.
        print(*(lan.ask(host, "datapath") for host in ("n1", "n2", "n3")), lan.ask("n1", "observe", "--dropped"), sep="\n")
        for plan in plans:
            expected, actual = references[plan].outcomes, records[plan].outcomes
            assert expected["short", "before"] == "ok", f"the reference doesn't work: {plan.case}"
            source = records[plan].client_address or references[plan].client_address
            traces = {(f"trace-{name}", "after"): selvage.trace(plan, name, source) for name in comparison.TRACED}
            found[plan] = comparison.differences(expected | comparison.expected_traces(expected), actual | traces)
    return found


def describe_failure(plan, errors):
    datapath = os.environ.get("DATAPATH") or "userspace"
    return "\n".join([
        *errors, f"replay: make parity DATAPATH={datapath} CASE={plan.case}", manifest.as_text(manifest.manifest_of([plan]))])


def check(found):
    """Fails unless the lists of known differences are exact. Returns the defects that showed."""
    failures, shown = [], set()
    for plan, differences in found.items():
        errors, explaining = comparison.judge(plan.case, differences, [*DEFECTS, *INTENDED])
        shown.update(entry for entry in explaining if entry in DEFECTS)
        print(plan.case, *(f"    {difference}" for difference in differences), sep="\n")
        if errors:
            failures.append(describe_failure(plan, errors))
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)
    return shown


# A round keeps all CPUs busy, and some rounds starve them.
@mark.alone
@mark.seeded
@mark.parametrize("number", [param(number, marks=[mark.long] * (number >= ROUNDS_IN_CI)) for number in range(len(ROUNDS))])
def test_round(lan, number):
    if shown := check(compare_with_linux(lan, ROUNDS[number])):
        pytest.xfail("; ".join(sorted(defect.name for defect in shown)))


@mark.alone
@mark.skipif(bool(REPLAYED), reason="replays another case")
def test_replies_behind_nat_learn_the_mtu_of_a_providers_uplink(lan):
    kinds = [("floating", 6, "remote"), ("router-vip", 4, "local"), ("vip-object", 4, "remote"), ("dnat", 6, "local")]
    cases = [Case(path, "uplink", family, placement, size=1500, underlay_mtu=9000, nic_mtu=1450) for path, family, placement in kinds]
    assert not check(compare_with_linux(lan, cases))


class TestTheComparison:
    __test__ = not REPLAYED

    @mark.long
    @mark.alone
    @mark.xfail(strict=True, raises=DefectShown)
    @mark.parametrize("defect", [param(defect, id=defect.name) for defect in DEFECTS if defect.example])
    def test_intermittent_defect_is_fixed(self, lan, defect):
        """A round of generated cases may miss such a defect. A whole round of its example doesn't."""
        if defect in check(compare_with_linux(lan, [Case.parse(defect.example)] * ROUND_SIZE)):
            raise DefectShown

    @mark.heavy
    @mark.parametrize("number", [param(number, marks=[mark.long] * (number > 0)) for number in range(0, len(ROUNDS), 5)])
    def test_linux_equals_linux(self, number):
        plans = plans_of(ROUNDS[number])
        with built(LinuxSite(plans)) as first, built(LinuxSite(plans)) as second:
            references, records = experiment.run_on(first, second)
        for plan in plans:
            outcomes = references[plan].outcomes
            assert comparison.differences(outcomes, records[plan].outcomes) == [], plan.case
            assert not [key for key, outcome in outcomes.items() if "lost" in outcome], plan.case
            assert outcomes["filtered", "after"] == ("delivered" if plan.case.filter == "none" else "refused"), plan.case

    def test_known_differences_are_strict(self):
        case = Case("routed", "workload")
        lost = comparison.Difference("idle", "after", "ok", "lost")
        known = [comparison.Known("example", "", lambda case: case.path == "routed", always=("idle after",))]
        assert comparison.judge(case, [lost], known) == ([], known)
        assert "narrow or remove" in comparison.judge(case, [], known)[0][0]
        assert comparison.judge(Case("direct", "neighbor"), [lost], known)[0] == [str(lost)]
        other = comparison.Difference("idle", "before", "ok", "lost")
        assert comparison.judge(case, [lost, other], known)[0] == [str(other)]
        damaged = comparison.Difference("idle", "after", "ok", "reply: wrong data")
        assert comparison.judge(case, [damaged], known)[0] == [str(damaged)]

    def test_every_defect_has_generated_cases(self):
        cases = generate(SEED)
        assert [defect.name for defect in DEFECTS if not any(map(defect.condition, cases))] == []
