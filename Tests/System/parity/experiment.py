"""Runs all traffic of a round on one site, around its events."""

import asyncio
import contextlib
import dataclasses
import inspect
import resource
import selectors
import time

from parity import traffic
from parity.sockets import Failure, Service

# How long connections are idle before the event. Selvage replicates a connection within its first second.
IDLE_SECONDS = 2
PHASES = ("before", "after")


@dataclasses.dataclass
class Record:
    """What happened in one case. The keys of `outcomes` are (traffic, phase)."""

    outcomes: dict = dataclasses.field(default_factory=dict)
    client_address: str = None


@dataclasses.dataclass
class Event:
    """Tells traffic when the site is busy with its events."""

    started: asyncio.Event = dataclasses.field(default_factory=asyncio.Event)
    has_ended: bool = False


async def outcome_of(awaitable):
    try:
        return await awaitable
    except Failure as failure:
        return str(failure)
    except StopAsyncIteration:
        return "not opened"


class Experiment:
    def __init__(self, site):
        self.site = site
        self.records = {plan: Record() for plan in site.plans}
        self._event = Event()
        # Traffic that keeps its sockets across the event, by (plan, name).
        self._lasting = {}
        self._services = []

    async def run(self):
        """Returns a `Record` for each plan."""
        try:
            await self._wait_until_ready("before")
            await asyncio.to_thread(self.site.before_traffic)
            await self._send("before")
            await asyncio.sleep(IDLE_SECONDS)
            self._event.started.set()
            # Traffic that is meant to overlap the event also gets its turn where the event takes no time.
            await asyncio.gather(asyncio.to_thread(self.site.while_idle), asyncio.sleep(0.5))
            self._event.has_ended = True
            await self._wait_until_ready("after")
            await self._send("after")
        finally:
            for service in self._services:
                await service.close()
        return self.records

    def _service(self, plan, name):
        return Service(plan, self.site.ends(plan), name, self._event)

    @contextlib.asynccontextmanager
    async def _temporary_service(self, plan, name):
        service = self._service(plan, name)
        try:
            yield service
        finally:
            await service.close()

    async def _wait_until_ready(self, phase):
        async def source_of(plan):
            async with self._temporary_service(plan, "ready") as service:
                own, seen = await traffic.ready(service)
            self.records[plan].client_address = own
            return "preserved" if seen == own else seen

        outcomes = await asyncio.gather(*(outcome_of(source_of(plan)) for plan in self.records))
        for record, outcome in zip(self.records.values(), outcomes):
            record.outcomes["source", phase] = outcome

    async def _send(self, phase):
        keys = [(plan, name) for plan in self.records for name in traffic.TRAFFIC]
        outcomes = await asyncio.gather(*(outcome_of(self._send_one(*key)) for key in keys))
        for (plan, name), outcome in zip(keys, outcomes):
            self.records[plan].outcomes[name, phase] = outcome

    async def _send_one(self, plan, name):
        function = traffic.TRAFFIC[name]
        if not inspect.isasyncgenfunction(function):
            async with self._temporary_service(plan, name) as service:
                return await function(service)
        if (plan, name) not in self._lasting:
            self._services.append(self._service(plan, name))
            self._lasting[plan, name] = function(self._services[-1])
        return await anext(self._lasting[plan, name])


class TimedSelector(selectors.EpollSelector):
    waited = 0.0

    def select(self, timeout=None):
        start = time.monotonic()
        ready = super().select(timeout)
        elapsed = time.monotonic() - start
        self.waited += elapsed if timeout is None else min(elapsed, timeout)
        return ready


class PatientLoop(asyncio.SelectorEventLoop):
    """Its clock runs only while it waits for packets. So nothing counts as lost because the test itself was busy."""

    def __init__(self):
        self._timed = TimedSelector()
        super().__init__(self._timed)

    def time(self):
        return self._timed.waited


def run_on(*sites):
    """Runs the experiment on all sites at the same time, and returns the records of each."""
    async def run_all():
        return await asyncio.gather(*(Experiment(site).run() for site in sites))

    # A round has a few thousand sockets.
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 65_536), hard_limit))
    with asyncio.Runner(loop_factory=PatientLoop) as runner:
        return runner.run(run_all())
