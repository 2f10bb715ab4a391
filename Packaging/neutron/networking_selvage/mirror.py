"""Copies resources from Neutron's database to the cluster.

An event only names what to copy: the resources are read anew. So events may come late, twice or not at all, and no journal is needed.
"""
import collections
import random
import ssl
import time

import requests
from neutron_lib import context, worker
from neutron_lib.plugins import constants, directory
from oslo_config import cfg
from oslo_log import log
from oslo_serialization import jsonutils
from oslo_service import loopingcall

LOG = log.getLogger(__name__)
cfg.CONF.register_opts([
    cfg.ListOpt("nodes", default=[], help="ADDRESS:PORT of the API of some nodes."),
    cfg.StrOpt("ca_file", help="The cluster's authorities.pem."),
    cfg.StrOpt("access_key", secret=True, help="A key with the role operator."),
    cfg.IntOpt("sync_interval", default=60, min=1, help="Seconds between comparisons of all resources."),
], "selvage")
COLLECTIONS = "security_groups", "security_group_rules", "networks", "subnets", "routers", "ports", "floatingips"
_failures = collections.Counter()


def check_options():
    """Ends the server's start where no request could succeed."""
    for name in "nodes", "ca_file", "access_key":
        if not cfg.CONF.selvage[name]:
            raise cfg.RequiredOptError(name, cfg.OptGroup("selvage"))
    ssl.create_default_context(cafile=cfg.CONF.selvage.ca_file)


def _call(method, body=None):
    options = cfg.CONF.selvage
    for node in sorted(options.nodes, key=_failures.__getitem__):
        try:
            answer = requests.request(method, f"https://{node}/neutron/mirror", json=body, verify=options.ca_file,
                                      headers={"X-Auth-Token": options.access_key}, timeout=(2, 60))
            if answer.ok or answer.status_code == 412:
                return answer
            failure = requests.HTTPError(f"{node}: {answer.text}")
        except requests.RequestException as error:
            failure = error
        _failures[node] += 1
    raise failure


def _read(collection, match):
    plugin = directory.get_plugin(constants.L3 if collection in ("routers", "floatingips") else constants.CORE)
    filters = {key: [value] for key, value in match.items()}
    items = getattr(plugin, f"get_{collection}")(context.get_admin_context(), filters=filters) if plugin else []
    # Groups repeat their rules, and some values aren't plain JSON.
    items = [{key: value for key, value in item.items() if key != "security_group_rules"} for item in items]
    return {"collection": collection, "filter": match, "items": jsonutils.to_primitive(items, max_depth=8)}


def copy(*scopes):
    """Copies the resources of each (collection, filter). Returns the reasons for those that the cluster refused, by id."""
    try:
        for attempt in range(20):
            serial = _call("GET").json()["serial"]
            answer = _call("PUT", {"serial": serial, "scopes": [_read(*scope) for scope in scopes]})
            if answer.ok and not answer.json()["more"]:
                refused = answer.json()["refused"]
                for resource, reason in refused.items():
                    LOG.error("Selvage refuses %s: %s", resource, reason)
                return refused
            time.sleep(random.uniform(0, 0.05 * attempt))
        LOG.warning("Other changes came in between; the next comparison catches up")
    except requests.RequestException as error:
        LOG.error("Selvage can't be updated, and stays behind until this is mended: %s", error)
    return {}


def group(group_id):
    """The scopes of a security group."""
    return ("security_groups", {"id": group_id}), ("security_group_rules", {"security_group_id": group_id})


class Comparison(worker.BaseWorker):
    """Repairs what was missed while the cluster or the server was away."""

    def __init__(self):
        super().__init__(worker_process_count=0)
        self._loop = loopingcall.FixedIntervalLoopingCall(lambda: [copy((collection, {})) for collection in COLLECTIONS])

    def start(self):
        super().start()
        self._loop.start(cfg.CONF.selvage.sync_interval, stop_on_exception=False)

    def stop(self):
        self._loop.stop()

    def wait(self):
        self._loop.wait()

    def reset(self):
        pass
