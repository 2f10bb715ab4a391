# SPDX-License-Identifier: Apache-2.0
"""Pings that run through a whole test, of which each one must be answered once."""
import re
import subprocess

from cluster import wait_for


class Pings:
    """Pings from a machine to an address, by default fifty a second. Late answers count, so a busy machine loses none."""

    def __init__(self, machine, address, file, options=("-i", "0.02")):
        self.file = file
        # Sequence numbers at which each step of the test began, with its name and whether it may lose pings.
        self.steps = []
        with open(file, "w") as output:
            self.process = subprocess.Popen(machine.command("ping", "-n", *options, address), stdout=output)
        wait_for(self.answers, 30, f"an answer of {address}")

    def answers(self):
        with open(self.file) as output:
            return [int(number) for number in re.findall(r"bytes from .*icmp_seq=(\d+) ", output.read())]

    def settle(self):
        """Waits until ten more pings in a row were answered; returns the last one's number."""
        before = max(self.answers())

        def last_of_ten():
            numbers = self.answers()[-10:]
            return numbers[0] > before and numbers == list(range(numbers[0], numbers[0] + 10)) and numbers[-1]

        return wait_for(last_of_ten, 60, f"ten answers in a row in {self.file}")

    def begin(self, step, may_lose=False):
        """Ends the step before, once answers come, and begins another."""
        self.steps.append((self.settle(), step, may_lose))

    def finish(self):
        """Fails for a ping that was answered twice, or lost where none may be. Returns the counts of sent and lost."""
        self.begin("the end")
        self.end()
        answers = self.answers()
        answered = set(answers)
        assert len(answered) == len(answers), f"{self.file}: pings were answered twice"
        lost = 0
        for (first, step, may_lose), (last, _, _) in zip(self.steps, self.steps[1:], strict=False):
            missing = set(range(first, last)) - answered
            assert may_lose or not missing, f"{self.file}: {len(missing)} pings were lost in this step: {step}"
            lost += len(missing)
        return self.steps[-1][0] - self.steps[0][0], lost

    def end(self):
        self.process.kill()
        self.process.wait()
