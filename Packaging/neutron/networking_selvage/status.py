"""Keeps the status of ports true. Neutron notifies Nova of each change, and Nova holds an instance until its ports are active."""
from neutron.db import models_v2
from neutron.plugins.ml2 import models
from neutron_lib import constants, context
from neutron_lib.db import api
from neutron_lib.plugins import directory

from . import cluster


def _ports() -> list[tuple[str, str, str]]:
    """Id, status and host of all ports. The plugin's own query would load each port with all that belongs to it."""
    port, binding = models_v2.Port, models.PortBinding
    admin = context.get_admin_context()
    with api.CONTEXT_READER.using(admin):
        rows = admin.session.query(port.id, port.status, binding.host).join(binding, binding.port_id == port.id)
        return list(rows.filter(binding.status == constants.ACTIVE, port.device_owner != constants.DEVICE_OWNER_FLOATINGIP))


def update() -> None:
    ports = _ports()
    report = cluster.call("GET", "/ports")
    for port, status, host in ports:
        if cluster.is_among(host, report["silent"]):
            continue
        hosts = report["active"].get(port)
        # Ports of routers are on no host, and those that were bound without Nova name none.
        is_active = hosts is not None and (not hosts or not host or cluster.is_among(host, hosts))
        wanted = constants.PORT_STATUS_ACTIVE if is_active else constants.PORT_STATUS_DOWN
        if status != wanted:
            directory.get_plugin().update_port_status(context.get_admin_context(), port, wanted)
