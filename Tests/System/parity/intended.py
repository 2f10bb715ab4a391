"""Where Selvage differs from one Linux box on purpose. Defects belong in defects.py."""

from parity.comparison import Known

# Traffic whose connections stay open across the event.
LASTING_TCP = ("idle after", "half-closed after", "server-first after", "shared-port after", "shared-port-busy after")


def uses_host_egress(case):
    """A workload reaches a host's address through its own host's SNAT, like any other external address."""
    return case.path == "host-egress" or (case.peer == "workload" and case.path in ("host-vip", "published", "container-port"))


def egress_client_migrates(case):
    return uses_host_egress(case) and case.event == ("migrate-workload" if case.is_outbound else "migrate-peer")


INTENDED = [
    Known(
        "host egress across a migration",
        "The workload's external address is that of its host, so it changes with the host.",
        egress_client_migrates,
        always=LASTING_TCP[:3],
        sometimes=(*LASTING_TCP[3:], "source after")),
    Known(
        "source address between a host and a tenant",
        "Tenants' addresses may overlap with each other and with the host's, so neither side can route to the other's real address.",
        lambda case: (case.peer == "host" and case.path != "routed") or (case.peer == "workload" and uses_host_egress(case)),
        always=("source",)),
    Known(
        "the tenant's router is a hop",
        "On Linux, the host is the router, and a VIP on the client's own bridge is translated without routing.",
        lambda case: case.peer == "host" or (case.peer == "neighbor" and case.path != "direct"),
        always=("ttl",)),
]
