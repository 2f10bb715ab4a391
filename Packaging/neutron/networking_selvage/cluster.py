"""The driver's options, and its requests to the nodes."""
import collections
import dataclasses
import pathlib
import ssl
import time
import urllib.parse
from typing import Any

import requests  # type: ignore[import]
from oslo_config import cfg, types

JSON = dict[str, Any]

cfg.CONF.register_opts([
    cfg.ListOpt("nodes", default=[], help="API endpoints (ADDRESS:PORT) of one or more Selvage nodes."),
    cfg.StrOpt("ca_file", help="The cluster's CA certificates (authorities.pem)."),
    cfg.StrOpt("access_key", secret=True, help="An access key with the operator role."),
    cfg.IntOpt("sync_interval", default=60, min=1, help="Seconds between full synchronizations of all resources."),
    cfg.DictOpt("host_names", default={}, help="NOVA:SELVAGE for each host whose Nova and Selvage names differ."),
    cfg.ListOpt("dns_servers", default=[], item_type=types.IPAddress(), help="Default DNS servers for subnets."),
    cfg.URIOpt("metadata_url", schemes=["http", "https"], help="Nova's metadata URL, reachable from all hosts."),
    cfg.StrOpt("metadata_secret", secret=True, help="Nova's metadata_proxy_shared_secret."),
    cfg.StrOpt("metadata_ca_file", help="CA certificate of the metadata service, for https."),
], "selvage")
options = cfg.CONF.selvage
_failures: collections.Counter[str] = collections.Counter()


class Unreachable(Exception):
    """No node has answered a request, or all have refused it."""


def check_options() -> None:
    """Ends the server's start where no request could succeed."""
    _require("nodes", "ca_file", "access_key")
    ssl.create_default_context(cafile=options.ca_file)
    settings()


def _require(*names: str) -> None:
    for name in names:
        if not options[name]:
            raise cfg.RequiredOptError(name, cfg.OptGroup("selvage"))


def settings() -> JSON:
    """The options that nodes need."""
    return {"interval": min(options.sync_interval, 86400), "nova": _nova() if options.metadata_url else None}


def _nova() -> JSON:
    _require("metadata_secret")
    url = urllib.parse.urlsplit(options.metadata_url)
    if url.path.strip("/"):
        raise cfg.Error("[selvage] metadata_url must not have a path: use http://HOST:PORT")
    nova = {"host": url.hostname, "port": url.port or 80, "secret": options.metadata_secret}
    if url.scheme == "http":
        return nova
    _require("metadata_ca_file")
    authorities = pathlib.Path(options.metadata_ca_file).read_text()
    if len(authorities) > 16384:
        raise cfg.Error("[selvage] metadata_ca_file is larger than 16 KiB: include only the metadata service's CA")
    return nova | {"port": url.port or 443, "authorities": authorities}


def call(method: str, path: str = "", body: JSON | None = None, seconds: int = 60) -> JSON:
    """Sends a request below /neutron/mirror to one node after another, the most reliable first."""
    reasons = []
    for node in sorted(options.nodes, key=_failures.__getitem__):
        try:
            answer = requests.request(method, f"https://{node}/neutron/mirror{path}", json=body, verify=options.ca_file,
                                      headers={"X-Auth-Token": options.access_key}, timeout=(2, seconds))
            if answer.ok:
                return dict(answer.json())
            remedy = "; upgrade the nodes before the driver" if answer.status_code == 404 else ""
            reasons.append(f"{node}: {answer.text}{remedy}")
        except requests.RequestException as error:
            reasons.append(f"{node}: {error}")
        _failures[node] += 1
    raise Unreachable("; ".join(reasons))


@dataclasses.dataclass
class Facts:
    """Properties of the cluster that requests are checked against. None until a node has answered."""

    hosts: list[str] | None = None
    mtu: int | None = None
    expires: float = 0


_facts = Facts()


def facts() -> Facts:
    """At most 5 seconds old, or the last known ones while the cluster is unreachable."""
    if time.monotonic() >= _facts.expires:
        try:
            answer = call("GET", seconds=2)
        except Unreachable:
            answer = {}
        _facts.hosts = answer.get("hosts", _facts.hosts)
        _facts.mtu = answer.get("mtu", _facts.mtu)
        _facts.expires = time.monotonic() + 5
    return _facts


def is_among(host: str, hosts: list[str]) -> bool:
    """Whether a host of Nova is one of some hosts of Selvage. Nova's names often have a domain."""
    names = [options.host_names[host]] if host in options.host_names else [host, host.partition(".")[0]]
    return any(name in hosts for name in names)
