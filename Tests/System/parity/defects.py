"""Selvage's known defects, as strict expected failures. A fix makes `make parity` fail until its entry is removed."""

from parity.comparison import Known
from parity.intended import uses_host_egress

DEFECTS = [
    Known(
        "`trace` ends at the host",
        "It doesn't follow a workload's packet through a published port, and so misses the server's filter.",
        lambda case: case.peer == "workload" and uses_host_egress(case) and case.filter in ("group", "port-chain"),
        always=("trace-filtered",)),
]
