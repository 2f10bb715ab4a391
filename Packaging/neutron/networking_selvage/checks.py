"""Refuses settings that would have no effect, before Neutron stores them.

Extensions aren't taken away for that: other extensions depend on them, and Neutron wouldn't start.
Of an update only the changed attributes count, so that resources of earlier versions can still be changed.
"""
import ipaddress
from typing import NoReturn

from neutron_lib import constants, exceptions

from . import cluster
from .cluster import JSON

_EXTENSION_HEADERS = 43, 44, 51, 60
_WITH_PORTS = 1, 6, 17, 58, 132


def _refuse(reason: str) -> NoReturn:
    raise exceptions.InvalidInput(error_message=reason)


def _changed(new: JSON, old: JSON | None) -> JSON:
    return {key: value for key, value in new.items() if value and value != (old or {}).get(key)}


def _limit(changed: JSON, **limits: int) -> None:
    for key, limit in limits.items():
        if len(changed.get(key, [])) > limit:
            _refuse(f"Selvage supports at most {limit} {key}")


def network(new: JSON, old: JSON | None) -> None:
    changed = _changed(new, old)
    if "segments" in changed:
        _refuse("Selvage supports only one segment per network")
    if "mtu" in changed:
        room = cluster.facts().mtu or 9000
        if not 576 <= changed["mtu"] <= room:
            _refuse(f"mtu is {changed['mtu']}, but Selvage supports 576 to {room}: "
                    "set mtu, or [ml2] path_mtu and physical_network_mtus")


def subnet(new: JSON, old: JSON | None) -> None:
    changed = _changed(new, old)
    _limit(changed, dns_nameservers=16, host_routes=16)
    if "gateway_ip" in changed and ipaddress.ip_address(str(new["gateway_ip"])) not in ipaddress.ip_network(str(new["cidr"])):
        _refuse(f"Selvage needs the gateway within {new['cidr']}: route the block through a router in a manifest")


def port(new: JSON, old: JSON | None) -> None:
    changed = _changed(new, old)
    _limit(changed, security_groups=8, allowed_address_pairs=64, fixed_ips=64)
    if "extra_dhcp_opts" in changed:
        _refuse("Selvage does not support per-port DHCP options: omit extra_dhcp_opts")


def group(new: JSON) -> None:
    if new.get("stateful") is False:
        _refuse("Selvage security groups are stateful: omit stateful")


def rule(new: JSON) -> None:
    if new.get("remote_address_group_id"):
        _refuse("Selvage does not support Neutron address groups: create a rule for each network")
    name = str(new.get("protocol") or 0).lower()
    number = int(name) if name.isdigit() else constants.IP_PROTOCOL_MAP.get(name)
    if name == "hopopt" or (number in _EXTENSION_HEADERS and new.get("ethertype") == constants.IPv6):
        _refuse("Selvage rules skip IPv6 extension headers: specify the upper-layer protocol")
    if new.get("port_range_min") is not None and number and number not in _WITH_PORTS:
        _refuse(f"Selvage cannot match ports for protocol {name}: omit the port range")
