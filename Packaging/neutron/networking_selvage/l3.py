"""The L3 plugin. Neutron's mixins keep the database; interfaces and gateways reach the cluster as ports."""
from neutron.db import extraroute_db, l3_gwmode_db
from neutron.db.models import l3 as models
from neutron.quota import resource_registry
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.plugins import constants
from neutron_lib.services import base

from . import mirror


class RouterPlugin(base.ServicePluginBase, extraroute_db.ExtraRoute_dbonly_mixin, l3_gwmode_db.L3_NAT_db_mixin):
    supported_extension_aliases = ["router", "ext-gw-mode", "extraroute"]

    @resource_registry.tracked_resources(router=models.Router, floatingip=models.FloatingIP)
    def __init__(self):
        super().__init__()
        for resource in resources.ROUTER, resources.FLOATING_IP:
            for event in events.AFTER_CREATE, events.AFTER_UPDATE, events.AFTER_DELETE:
                registry.subscribe(self._changed, resource, event)

    @classmethod
    def get_plugin_type(cls):
        return constants.L3

    def get_plugin_description(self):
        return "Selvage distributed routers and floating IPs"

    def _changed(self, resource, event, trigger, payload):
        mirror.copy(("routers" if resource == resources.ROUTER else "floatingips", {"id": payload.resource_id}))
