"""Selvage's known defects, as strict expected failures. A fix makes `make parity` fail until its entry is removed."""

from cluster import DATAPATH

from parity.cases import ENTRY_HOST, WORKLOAD_MTU
from parity.comparison import Known
from parity.intended import uses_host_egress
from parity.plan import SERVICES

IDLE_ON_SHARED_PORT = ("shared-port after", "shared-port-busy after")


def comes_from_outside(case):
    return case.peer in ("lan", "internet", "uplink", "uplinks")


def enters_at_a_gateway(case):
    """Through an uplink or a shared NIC, and so without passing a host's network stack."""
    return case.shares_nic or case.peer in ("uplink", "uplinks")


def has_zone_at_entry(case):
    """Whether the client's port has a conntrack zone that the entry host's node has to restore."""
    return not case.is_outbound and (case.peer_is_workload or case.shares_nic or (case.path, case.peer) == ("routed", "host"))


def is_translated_between_workloads(case):
    return case.peer == "workload" and not uses_host_egress(case)


def server_loses_its_entries(case):
    """The kernel's conntrack table outlives the node."""
    return case.event == "migrate-workload" or (case.restarted_host == case.workload_host and DATAPATH == "userspace")


def reaches_port_published_on_own_host(case):
    return case.peer == "workload" and uses_host_egress(case) and case.front_host == ENTRY_HOST


DEFECTS = [
    Known(
        "two allocators of source ports",
        "Conntrack doesn't know the tuples of connections that a logging rule or a capture put on the slow path.",
        lambda case: case.event in ("log-early", "capture-early") and is_translated_between_workloads(case),
        always=IDLE_ON_SHARED_PORT[:1],
        sometimes=(*IDLE_ON_SHARED_PORT[1:], "shared-port-udp after")),
    Known(
        "two allocators of source ports, on one bridge",
        "The same defect, where the source ports of connections to a VIP are remapped anyway.",
        lambda case: case.event in ("log-early", "capture-early") and case.peer == "neighbor",
        sometimes=IDLE_ON_SHARED_PORT,
        example="path=direct,peer=neighbor,placement=local,filter=port-chain,event=capture-early"),
    Known(
        "the server's conntrack zone is restored without its entries",
        "A connection through another host's published port then takes the tuple of an idle one.",
        lambda case: case.path in ("published", "host-vip") and comes_from_outside(case) and server_loses_its_entries(case),
        always=IDLE_ON_SHARED_PORT[:1],
        sometimes=IDLE_ON_SHARED_PORT[1:]),
    Known(
        "a conntrack zone opens before it is restored",
        "A connection that opens during a restart or a migration can take the tuple of an idle one.",
        lambda case: case.event in ("restart-entry", "migrate-peer") and has_zone_at_entry(case),
        sometimes=("shared-port-busy after",),
        example="path=router-vip,peer=workload,event=restart-entry" if DATAPATH == "userspace" else None),
    Known(
        "direct and VIP connections from an uplink collide",
        "A connection to a VIP can take the tuple of the same client's direct one: often at a restart, and rarely without one.",
        lambda case: case.path == "routed" and case.peer in ("uplink", "uplinks"),
        sometimes=IDLE_ON_SHARED_PORT,
        example="path=routed,peer=uplink,filter=port-chain,event=restart-entry"),
    Known(
        "oversized packets from outside aren't fragmented",
        "Packets and fragments without DF keep their size, so a workload with the overlay's MTU never gets them.",
        lambda case: enters_at_a_gateway(case) and case.family == 4,
        always=("without-df",)),
    Known(
        "oversized fragments from outside aren't fragmented",
        "The same defect with default sockets: IPv4 fragments have no DF.",
        lambda case: enters_at_a_gateway(case) and case.family == 4 and case.size > 1500,
        always=("with-df",)),
    Known(
        "no ICMP error for an oversized packet to a local workload",
        "Only a tunnel reports the overlay's MTU, so path MTU discovery fails on the gateway's own host.",
        lambda case: enters_at_a_gateway(case) and case.placement == "local" and case.size > WORKLOAD_MTU,
        always=("with-df",)),
    Known(
        "`reach` treats every unanswered packet as a first one",
        "The host's rule overwrites the published port's connection mark. Later datagrams are lost, and so is any retransmitted SYN.",
        reaches_port_published_on_own_host,
        always=("one-way", "lost-syn", "with-df"),
        sometimes=("without-df", *(name for name, (protocol, _) in SERVICES.items() if protocol == "tcp"))),
    Known(
        "`trace` ends at the host",
        "It doesn't follow a workload's packet through a published port, and so misses the server's filter.",
        lambda case: case.peer == "workload" and uses_host_egress(case) and case.filter in ("group", "port-chain"),
        always=("trace-filtered",)),
]
