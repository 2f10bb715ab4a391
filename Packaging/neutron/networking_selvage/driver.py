"""The ML2 mechanism driver."""
from neutron_lib import exceptions
from neutron_lib.api.definitions import portbindings
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.plugins.ml2 import api
from oslo_log import log

from . import checks, cluster, mirror, periodic, status

LOG = log.getLogger(__name__)
_CHECKS = {resources.SECURITY_GROUP: checks.group, resources.SECURITY_GROUP_RULE: checks.rule}


def _copy(collection, context, *more):
    """A refusal reaches the user. Neutron deletes a new resource again then."""
    resource = context.current["id"]
    reason = mirror.copy((collection, {"id": resource}), *more).get(resource)
    if reason and "network_id" in context.current:
        # The copy may still have a deleted resource with the same address.
        reason = mirror.copy((collection, {"network_id": context.current["network_id"]})).get(resource)
    if reason:
        raise exceptions.InvalidInput(error_message=reason)


class MechanismDriver(api.MechanismDriver):
    connectivity = portbindings.CONNECTIVITY_L2

    def initialize(self):
        cluster.check_options()
        for resource in _CHECKS:
            registry.subscribe(self._check, resource, events.PRECOMMIT_CREATE)
        registry.subscribe(self._check, resources.SECURITY_GROUP, events.PRECOMMIT_UPDATE)
        for event in events.AFTER_CREATE, events.AFTER_DELETE:
            registry.subscribe(self._group_changed, resources.SECURITY_GROUP, event)
            registry.subscribe(self._rule_changed, resources.SECURITY_GROUP_RULE, event)

    def get_workers(self):
        return [periodic.Periodic(mirror.compare, cluster.options.sync_interval), periodic.Periodic(status.update, 2)]

    def bind_port(self, context):
        """With the type midonet, Nova calls mm-ctl. The port stays down until `status` finds that it forwards."""
        if context.current.get(portbindings.VNIC_TYPE, portbindings.VNIC_NORMAL) != portbindings.VNIC_NORMAL:
            return
        hosts = cluster.facts().hosts
        if hosts is not None and not cluster.is_among(context.host, hosts):
            LOG.error("Host %s has no Selvage node: join it to the cluster, or map it in [selvage] host_names",
                      context.host)
            return
        for segment in context.segments_to_bind[:1]:
            context.set_binding(segment[api.ID], "midonet", {portbindings.CAP_PORT_FILTER: True})

    def _group_changed(self, resource, event, trigger, payload):
        # A project's default group is created within other transactions. It is copied with its first port.
        if not payload.metadata.get("is_default"):
            mirror.copy(*mirror.group(payload.resource_id), ("security_group_rules", {"remote_group_id": payload.resource_id}))

    def _check(self, resource, event, trigger, payload):
        _CHECKS[resource](payload.latest_state)

    def _rule_changed(self, resource, event, trigger, payload):
        mirror.copy(("security_group_rules", {"id": payload.resource_id}))

    def _network_changed(self, context):
        _copy("networks", context, ("subnets", {"network_id": context.current["id"]}))

    def _subnet_changed(self, context):
        _copy("subnets", context)

    def _check_network(self, context):
        checks.network(context.current, context.original)

    def _check_subnet(self, context):
        checks.subnet(context.current, context.original)

    def _check_port(self, context):
        checks.port(context.current, context.original)

    def _port_changed(self, context):
        groups = [scope for group in context.current.get("security_groups", []) for scope in mirror.group(group)]
        _copy("ports", context, *groups)

    def update_port_postcommit(self, context):
        changed = {key for key, value in context.current.items() if value != context.original.get(key)}
        # The status isn't copied, and changes for all ports of a host at once.
        if changed - {"revision_number", "updated_at"} != {"status"}:
            self._port_changed(context)

    create_network_precommit = update_network_precommit = _check_network
    create_network_postcommit = update_network_postcommit = delete_network_postcommit = _network_changed
    create_subnet_precommit = update_subnet_precommit = _check_subnet
    create_subnet_postcommit = update_subnet_postcommit = delete_subnet_postcommit = _subnet_changed
    create_port_precommit = update_port_precommit = _check_port
    create_port_postcommit = delete_port_postcommit = _port_changed
