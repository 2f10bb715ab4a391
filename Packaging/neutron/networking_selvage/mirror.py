"""Copies resources from Neutron's database to the cluster.

An event only names what to copy: the resources are read anew. So events may come late, twice or not at all, and no journal is needed.
The node names the resources that differed, and they are read again until none does: see NeutronRequest+Mirror.swift.
"""
import collections

from neutron_lib import context
from neutron_lib.plugins import constants, directory
from oslo_log import log
from oslo_serialization import jsonutils

from . import cluster
from .cluster import JSON

LOG = log.getLogger(__name__)
COLLECTIONS = "security_groups", "security_group_rules", "networks", "subnets", "routers", "ports", "floatingips"
# Readings of one resource. If it changes more often meanwhile, the workers that change it copy it too.
_MOST_READINGS = 20
_IDS_AT_ONCE = 500

# A collection, and a filter with one value or several for each attribute.
Scope = tuple[str, dict[str, str | list[str]]]


def _read(scope: Scope) -> JSON:
    collection, match = scope
    plugin = directory.get_plugin(constants.L3 if collection in ("routers", "floatingips") else constants.CORE)
    filters = {key: list(value) if isinstance(value, list) else [value] for key, value in match.items()}
    items = getattr(plugin, f"get_{collection}")(context.get_admin_context(), filters=filters) if plugin else []
    # Groups repeat their rules, and some values aren't plain JSON.
    items = [{key: value for key, value in item.items() if key != "security_group_rules"} for item in items]
    if collection == "subnets":
        items = [item | {"dns_nameservers": item["dns_nameservers"] or cluster.options.dns_servers} for item in items]
    return {"collection": collection, "filter": match, "items": jsonutils.to_primitive(items, max_depth=8)}


def settle(*scopes: Scope) -> dict[str, str]:
    """Makes the copy of some scopes equal to the database. Returns the reasons for resources that the cluster refused, by id."""
    refused: dict[str, str] = {}
    seen: dict[str, int] = {}
    readings: collections.Counter[str] = collections.Counter()
    pending = collections.deque([list(scopes)])
    while pending:
        body = {"settings": cluster.settings(), "seen": seen, "scopes": [_read(scope) for scope in pending.popleft()]}
        answer = cluster.call("POST", body=body)
        refused |= answer["refused"]
        seen |= answer["seen"]
        for collection in COLLECTIONS:
            ids = [one for one in answer["again"].get(collection, []) if readings[one] < _MOST_READINGS]
            readings.update(ids)
            for start in range(0, len(ids), _IDS_AT_ONCE):
                pending.append([(collection, {"id": ids[start:start + _IDS_AT_ONCE]})])
    for resource, reason in refused.items():
        LOG.error("Selvage refuses %s: %s", resource, reason)
    return refused


def copy(*scopes: Scope) -> dict[str, str]:
    """Like `settle`, but Neutron's request succeeds without the cluster: the next comparison catches up."""
    try:
        return settle(*scopes)
    except cluster.Unreachable as error:
        LOG.error("Selvage can't be updated and is out of sync until this is fixed: %s", error)
        return {}


def group(group_id: str) -> tuple[Scope, Scope]:
    """The scopes of a security group."""
    return ("security_groups", {"id": group_id}), ("security_group_rules", {"security_group_id": group_id})


def compare() -> None:
    """Repairs what was missed while the cluster or the server was away. Nodes raise an alarm unless this reports success."""
    problems = []
    for collection in COLLECTIONS:
        try:
            problems += [f"{resource}: {reason}" for resource, reason in settle((collection, {})).items()]
        except cluster.Unreachable as error:
            problems.append(f"{collection}: {error}")
    cluster.call("PUT", "/comparison", {"settings": cluster.settings(), "problem": "; ".join(problems[:3])})
