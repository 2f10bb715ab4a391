"""The ML2 mechanism driver."""
from neutron_lib import constants, exceptions
from neutron_lib.api.definitions import portbindings
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.plugins.ml2 import api

from . import mirror


def _copy(collection, context, *more):
    """A refusal reaches the user. Neutron deletes a new resource again then."""
    resource = context.current["id"]
    reason = mirror.copy((collection, {"id": resource}), *more).get(resource)
    if reason:
        raise exceptions.InvalidInput(error_message=reason)


class MechanismDriver(api.MechanismDriver):
    connectivity = portbindings.CONNECTIVITY_L2

    def initialize(self):
        mirror.check_options()
        registry.subscribe(self._check_rule, resources.SECURITY_GROUP_RULE, events.BEFORE_CREATE)
        for event in events.AFTER_CREATE, events.AFTER_DELETE:
            registry.subscribe(self._group_changed, resources.SECURITY_GROUP, event)
            registry.subscribe(self._rule_changed, resources.SECURITY_GROUP_RULE, event)

    def supported_extensions(self, extensions):
        # Address groups stay: without their extension, Neutron 21 fails to create any rule. `_check_rule` refuses them.
        return extensions - {"stateful-security-group"}

    def get_workers(self):
        return [mirror.Comparison()]

    def bind_port(self, context):
        """With the type midonet, Nova makes a tap and calls mm-ctl."""
        if context.current.get(portbindings.VNIC_TYPE, portbindings.VNIC_NORMAL) == portbindings.VNIC_NORMAL:
            for segment in context.segments_to_bind[:1]:
                context.set_binding(segment[api.ID], "midonet", {portbindings.CAP_PORT_FILTER: True}, status=constants.PORT_STATUS_ACTIVE)

    def _group_changed(self, resource, event, trigger, payload):
        # A project's default group is created within other transactions. It is copied with its first port.
        if not payload.metadata.get("is_default"):
            mirror.copy(*mirror.group(payload.resource_id), ("security_group_rules", {"remote_group_id": payload.resource_id}))

    def _check_rule(self, resource, event, trigger, payload):
        if payload.latest_state.get("remote_address_group_id"):
            raise exceptions.InvalidInput(error_message="Selvage has no address groups: make a rule for each network")

    def _rule_changed(self, resource, event, trigger, payload):
        mirror.copy(("security_group_rules", {"id": payload.resource_id}))

    def _network_changed(self, context):
        _copy("networks", context, ("subnets", {"network_id": context.current["id"]}))

    def _subnet_changed(self, context):
        _copy("subnets", context)

    def _check_port(self, context):
        """Refused later, an update would leave the port with its old permissions."""
        for key, limit in ("security_groups", 8), ("allowed_address_pairs", 64), ("fixed_ips", 64):
            if len(context.current.get(key) or []) > limit:
                raise exceptions.InvalidInput(error_message=f"a port has up to {limit} {key}")

    def _port_changed(self, context):
        groups = [scope for group in context.current.get("security_groups", []) for scope in mirror.group(group)]
        _copy("ports", context, *groups)

    create_network_postcommit = update_network_postcommit = delete_network_postcommit = _network_changed
    create_subnet_postcommit = update_subnet_postcommit = delete_subnet_postcommit = _subnet_changed
    create_port_precommit = update_port_precommit = _check_port
    create_port_postcommit = update_port_postcommit = delete_port_postcommit = _port_changed
