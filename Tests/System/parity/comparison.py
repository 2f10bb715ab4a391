"""Compares the outcomes of a case with those of Linux, and with the lists of known differences."""

import dataclasses
from collections.abc import Callable

# `selvage trace` must agree with Linux about the first packet of this traffic: one that filters allow, and one that they don't.
TRACED = ("one-way", "filtered")


@dataclasses.dataclass(frozen=True)
class Difference:
    traffic: str
    phase: str
    expected: str
    actual: str

    def __str__(self):
        return f"{self.traffic}, {self.phase} the event: Linux: {self.expected}; Selvage: {self.actual}"

    def matches(self, pattern):
        """A pattern is "TRAFFIC", or "TRAFFIC PHASE"."""
        return pattern in (self.traffic, f"{self.traffic} {self.phase}")


@dataclasses.dataclass(frozen=True)
class Known:
    """In every case that meets the condition, all patterns of `always` must differ, and those of `sometimes` may."""

    name: str
    reason: str
    condition: Callable
    always: tuple = ()
    sometimes: tuple = ()
    # For a defect without `always`: a case that often shows it. A strict test runs many copies, so that a fix is noticed.
    example: str = None

    def explains(self, difference):
        # No known defect damages data, or lets traffic through a filter.
        if "wrong data" in difference.actual or difference.expected == "refused":
            return False
        return any(map(difference.matches, (*self.always, *self.sometimes)))


def differences(reference, actual):
    """Both are dictionaries from (traffic, phase) to the outcome."""
    return [Difference(*key, outcome, actual[key]) for key, outcome in reference.items() if outcome != actual[key]]


def expected_traces(reference):
    """What `trace` has to say, in the form of outcomes."""
    return {(f"trace-{name}", "after"): "drop" if reference[name, "after"] == "refused" else "forward" for name in TRACED}


def judge(case, found, known):
    """Returns the errors as text, and the entries of `known` that explain some of the differences."""
    applicable = [entry for entry in known if entry.condition(case)]
    errors = [str(difference) for difference in found if not any(entry.explains(difference) for entry in applicable)]
    for entry in applicable:
        errors += [
            f"{pattern} works as on Linux: narrow or remove the known difference '{entry.name}'"
            for pattern in entry.always if not any(difference.matches(pattern) for difference in found)]
    return errors, [entry for entry in applicable if any(map(entry.explains, found))]
