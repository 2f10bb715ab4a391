"""Jobs that run in neutron-periodic-workers, or in neutron-server before 2025.1."""
from collections.abc import Callable

from neutron_lib import worker
from oslo_log import log
from oslo_service import loopingcall

from . import cluster

LOG = log.getLogger(__name__)


class Periodic(worker.BaseWorker):  # type: ignore[misc]
    def __init__(self, job: Callable[[], None], seconds: int) -> None:
        super().__init__(worker_process_count=0)
        self._job = job
        self._seconds = seconds
        self._is_failing = False
        self._loop = loopingcall.FixedIntervalLoopingCall(self._run)

    def _run(self) -> None:
        try:
            self._job()
            self._is_failing = False
        except cluster.Unreachable as error:
            if not self._is_failing:
                LOG.error("Selvage is unreachable for %s: %s", self._job.__module__, error)
            self._is_failing = True

    def start(self) -> None:
        super().start()
        self._loop.start(self._seconds, stop_on_exception=False)

    def stop(self) -> None:
        self._loop.stop()

    def wait(self) -> None:
        self._loop.wait()

    def reset(self) -> None:
        pass
