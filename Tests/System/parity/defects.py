"""Selvage's known defects, as strict expected failures. A fix makes `make parity` fail until its entry is removed."""

from cluster import DATAPATH

from parity.comparison import Known
from parity.intended import uses_host_egress

DEFECTS = [
    Known(
        "`trace` ends at the host",
        "It doesn't follow a workload's packet through a published port, and so misses the server's filter.",
        lambda case: case.peer == "workload" and uses_host_egress(case) and case.filter in ("group", "port-chain"),
        always=("trace-filtered",)),
]
if DATAPATH == "kernel":
    DEFECTS.append(Known(
        "oversized packets from outside are lost before a tunnel",
        "With the kernel datapath, IPv4 packets without DF that exceed the overlay's MTU don't reach a workload on another host.",
        lambda case: case.peer in ("uplink", "uplinks") and case.family == 4 and case.placement == "remote",
        sometimes=("without-df",),
        example="path=routed,peer=uplink,family=4,placement=remote,filter=none,event=none,size=1500"))
