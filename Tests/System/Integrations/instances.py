#!/usr/bin/python3
"""Debian 13's Nova, whole, with its libvirt on two hosts: instances start, get metadata, and migrate.   instances.py BINARY"""
import json
import re

from cloud import COMMON, LOGIN, OUTSIDE, Cloud, show_logs_on_failure
from rack import (
    INSTALL,
    TINY,
    boot,
    check,
    each,
    finish,
    found,
    prepare,
    refused,
    servers,
    serves,
    wait_for,
)

METADATA = "http://169.254.169.254/openstack/latest"
# Nova gives queues only to guests of KVM, with vhost. These are emulated.
AS_WITH_KVM = """
from nova.virt.libvirt.vif import LibvirtGenericVIFDriver as Driver
def with_queues(self, instance, mac, image, flavor, kind, vnic, usual=Driver.get_base_config):
    config = usual(self, instance, mac, image, flavor, "kvm", vnic)
    config.driver_name = "qemu"
    return config
Driver.get_base_config = with_queues
"""


def start_nova():
    manual = [text for language, text in servers.blocks(servers.page("docs/how-to/neutron.md")) if language == "ini"][2]
    n1.run("systemctl start rabbitmq-server; rabbitmqctl add_user nova nova; rabbitmqctl set_permissions nova '.*' '.*' '.*'", timeout=300)
    n1.run("mkdir -p /etc/placement; cat >/etc/placement/placement.conf; placement-manage db sync",
           f"[placement_database]\n{cloud.database('placement')}{COMMON}")
    cloud.serve("placement", "from placement.wsgi.api import application", 8778)
    n1.run("cat >/etc/glance/glance-api.conf; glance-manage db_sync", f"""[database]\n{cloud.database('glance')}
[paste_deploy]\nflavor = keystone\n[glance_store]\nfilesystem_store_datadir = /srv/images{COMMON}""")
    run_service(n1, "glance", "api", "glance-api")
    cloud.database("nova_cell0")
    databases = f"[database]\n{cloud.database('nova')}\n[api_database]\n{cloud.database('nova_api')}"
    for number, host in enumerate(hosts, 1):
        host.run("tee /etc/nova/compute.conf >/etc/nova/nova.conf", f"""{manual}{LOGIN}
[DEFAULT]
transport_url = rabbit://nova:nova@192.0.2.1
my_ip = 192.0.2.{number}
state_path = /var/lib/nova
compute_driver = libvirt.LibvirtDriver
osapi_compute_workers = 1
metadata_workers = 1
vif_plugging_timeout = 40
[conductor]
workers = 1
[scheduler]
workers = 1
[workarounds]
# It takes the kernel of the guest for a disk with a broken partition table.
disable_deep_image_inspection = true
[vnc]
enabled = false
[libvirt]
virt_type = qemu
cpu_mode = none
[placement]
{LOGIN}{COMMON}""")
    n1.run("cat >>/etc/nova/nova.conf", databases)
    n1.run("for step in 'api_db sync' 'cell_v2 map_cell0' 'cell_v2 create_cell' 'db sync'; do nova-manage $step; done", timeout=600)
    for service in "api", "conductor", "scheduler":
        run_service(n1, "nova", service, "nova")
    each(lambda host: run_service(host, "nova", "compute", "compute", AS_WITH_KVM), hosts)
    cloud.await_port(8774)
    wait_for(lambda: n1.run("nova-manage cell_v2 discover_hosts; nova-manage cell_v2 list_hosts | grep -cw 'n[12]'") == "2", 240, "both hosts")


def run_service(host, project, service, config, patch=""):
    name = f"{project}-{service}"
    host.run(f"cat >/srv/{name}; systemd-run -u {name} python3 /srv/{name} --config-file /etc/{project}/{config}.conf",
             f"from {project}.cmd.{service} import main{patch}\nmain()")


def make_image():
    """The guest of `guest`, with an empty disk."""
    kernel, initrd = (cloud.create("image", f"{name} --file /srv/{name} --disk-format {kind} --container-format {kind}")["id"]
                      for name, kind in (("kernel", "aki"), ("initrd", "ari")))
    n1.run("truncate -s 1M /srv/disk")
    properties = f"kernel_id={kernel}", f"ramdisk_id={initrd}", "os_command_line='quiet mitigations=off'", "hw_vif_multiqueue_enabled=true"
    cloud.create("image", "tiny --file /srv/disk --disk-format raw " + " ".join(f"--property {one}" for one in properties))


def inside(command):
    return n1.run(f"busybox nc -w 20 {floating} 23", f"{command} 2>&1; exit\n")


def status():
    return cloud.show("port", "vm1")["status"]


def place():
    bound = json.loads(n1.run(f"selvage get port openstack.neutron/{port['network_id']}/{port['id']} --json"))
    return bound.get("host"), bound.get("next")


def works(what, host):
    wait_for(lambda: place() == (host, None) and status() == "ACTIVE", 90, what)
    check(what, serves(n1, floating) and json.loads(inside(f"wget -qO- {METADATA}/meta_data.json"))["uuid"] == server["id"])


prepare("cloud")
n1, n2 = hosts = boot("cloud", 2)
show_logs_on_failure(hosts)
each(lambda host: host.run(f"""printf '192.0.2.%s n%s\\n' 1 1 2 2 >>/etc/hosts; {INSTALL} /opt/deb/selvage_*; {TINY}
    printf '%s = "root"\\n' user group >>/etc/libvirt/qemu.conf; /opt/tests/guest"""), hosts)
found(hosts, network=OUTSIDE)
n1.run("selvage attach provider/outside --address 203.0.113.1")
cloud = Cloud(n1)
openstack, create = cloud.openstack, cloud.create
openstack("role add service --user admin --project admin")
neutron = cloud.start_neutron(tells_nova=True)
start_nova()
make_image()
print(f"Nova {n1.run('nova-manage --version')}, Neutron {neutron}, libvirt {n1.run('virsh --version')}", flush=True)

create("network", "public --external --provider-network-type flat --provider-physical-network provider/outside")
create("subnet", "public --network public --subnet-range 203.0.113.0/24 --no-dhcp")
create("network", "web")
create("subnet", "web --network web --subnet-range 10.0.1.0/24")
create("router", "gw --external-gateway public")
openstack("router add subnet gw web")
port = create("port", "vm1 --network web")
create("security group rule", port["security_group_ids"][0])
floating = create("floating ip", "public --port vm1")["floating_ip_address"]
create("flavor", "two --ram 192 --vcpus 2")
digest = n1.run("seq 9000 | tee /srv/user-data | md5sum")
server = create("server", "vm1 --flavor two --image tiny --port vm1 --user-data /srv/user-data --availability-zone nova:n1 --wait")
works("an instance starts, gets its address, and Nova's metadata", "n1")
check("its tap has two queues", n1.run(f"ls /sys/class/net/tap{port['id'][:11]}/queues").count("tx") == 2)
check("it reads 43 KB of user data", inside(f"wget -qO- {METADATA}/user_data | md5sum") == digest)
inside(f"wget -qO- --post-data s3cret {METADATA}/password")
check("it stores its password", wait_for(lambda: inside(f"wget -qO- {METADATA}/password") == "s3cret", 60, "the end of Nova's cache"))
check("it can't name another instance", server["id"] in inside(f"wget -qO- --header 'X-Instance-ID: {port['id']}' {METADATA}/meta_data.json"))
n1.run("systemctl restart nova-compute")
wait_for(lambda: n1.run("journalctl -u nova-compute | grep -c 'Starting compute node'") == "2", 120, "the restart")

for target in "n2", "n1":
    n1.run(f"ping -D -i 0.01 {floating} >/run/ping 2>&1 & echo $! >/run/ping.pid")
    openstack("server migrate vm1 --live-migration --block-migration --wait")
    works(f"it migrates to {target}", target)
    times = [float(time) for time in re.findall(r"\[([\d.]+)\] 64 bytes", n1.run("kill -INT $(cat /run/ping.pid); cat /run/ping"))]
    print(f"longest silence: {1000 * max(times[n + 1] - times[n] for n in range(len(times) - 1)):.0f} ms")

openstack("server suspend vm1")
check("its port is down while it is suspended", wait_for(lambda: status() == "DOWN", 90, "the status"))
wait_for(lambda: cloud.show("server", "vm1")["status"] == "SUSPENDED", 60, "the suspension")
openstack("server resume vm1")
works("it resumes", "n1")
openstack("server reboot vm1 --hard --wait")
works("it reboots", "n1")
n1.run("systemctl stop nova-compute; virsh destroy $(virsh list --name)")
openstack("--os-compute-api-version 2.60 compute service set --down n1 nova-compute")
openstack("--os-compute-api-version 2.60 server evacuate vm1 --wait")
works("it is evacuated from a host that never unbinds its port", "n2")
openstack("server delete vm1 --wait")
check("its port is free after its end", place() == (None, None))

n2.run("rm /usr/bin/mm-ctl; cat >/usr/bin/mm-ctl; chmod +x /usr/bin/mm-ctl", '#!/bin/sh\nip link delete "$3"\n')
refused("an instance whose port isn't bound doesn't become active", "Error creating server", 1,
        lambda: create("server", "vm2 --flavor two --image tiny --port vm1 --availability-zone nova:n2 --wait"))
check("since Nova has waited for the port in vain", "Timeout waiting for" in n2.run("journalctl -u nova-compute") and status() == "DOWN")
finish()
