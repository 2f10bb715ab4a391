"""OpenStack's services on the first server, with the manual's settings."""
import json
import os
import sys

from rack import HERE, INSTALL, documented, output, wait_for

OUTSIDE = "tenants: { provider: { bridges: { outside: { subnet: 203.0.113.0/24 } } } }"
ADMIN = "export OS_AUTH_URL=http://192.0.2.1:5000/v3 OS_USERNAME=admin OS_PASSWORD=admin OS_PROJECT_NAME=admin OS_{USER,PROJECT}_DOMAIN_ID=default"
LOGIN = """auth_url = http://192.0.2.1:5000/v3
auth_type = password
project_domain_id = default
user_domain_id = default
project_name = admin
username = admin
password = admin"""
COMMON = f"""
[oslo_concurrency]
lock_path = /tmp
[keystone_authtoken]
{LOGIN}
"""


def newest_neutron():
    """Installs PyPI's Neutron for Debian 12's Python while there is a network. Returns its directory."""
    # Neutron 29 imports eventlet without depending on it.
    packages = f"neutron=={os.environ.get('NEUTRON', '29.0.0')} tempest==47.0.0 eventlet pymysql gunicorn"
    return output(f"{HERE}/../../../.ci/pypi", packages, "python", "-c", "import sys; print(sys.prefix)")


class Cloud:
    def __init__(self, host):
        self.host = host
        self.database("keystone")
        host.run(f"/opt/tests/keystone; echo {ADMIN} >/srv/openrc", timeout=600)
        self.await_port(5000)

    def openstack(self, command):
        return self.host.run(f". /srv/openrc; openstack {command}", timeout=600)

    def create(self, kind, options):
        return json.loads(self.openstack(f"{kind} create {options} -f json"))

    def show(self, kind, name):
        return json.loads(self.openstack(f"{kind} show {name} -f json"))

    def database(self, name):
        self.host.run("systemctl start mariadb; mysql", f"create database {name}; grant all on *.* to cloud@localhost identified by 'cloud'")
        return f"connection = mysql+pymysql://cloud:cloud@127.0.0.1/{name}"

    def serve(self, name, application, port, prefix="/usr", options="--threads 4"):
        """The applications read the command line, which has gunicorn's options."""
        self.host.run(f"cat >/srv/wsgi_{name}.py; systemd-run -u {name} {prefix}/bin/gunicorn --chdir /srv -t 0 -b :{port} {options} wsgi_{name}",
                      f"import sys\ndel sys.argv[1:]\n{application}")

    def await_port(self, port):
        wait_for(lambda: self.host.run(f"curl -sm 60 127.0.0.1:{port}; echo up"), 180, f"the service at port {port}")

    def start_neutron(self, prefix="/usr", tells_nova=False):
        """Returns Neutron's version."""
        host = self.host
        key = host.run("selvage cluster keys create neutron --role operator")
        host.run(f"{INSTALL} /opt/deb/python3-*; cp /var/lib/selvage/authorities.pem /etc/neutron; rm -r /etc/neutron/policy.d")
        if prefix != "/usr":
            host.run(f"""cp {prefix}/etc/neutron/api-paste.ini /etc/neutron; mkdir /srv/driver
                cp -r /usr/lib/python3/dist-packages/networking_selvage* /srv/driver; systemctl set-environment PYTHONPATH=/srv/driver""")
        host.run("cat >/etc/neutron/neutron.conf; : >/etc/neutron/plugins/ml2/ml2_conf.ini", f"""{documented("how-to/neutron.md", "ini").replace("KEY", key)}
{documented("how-to/neutron.md", "ini", "metadata_url") if tells_nova else ""}
sync_interval = 10
[DEFAULT]
transport_url = fake://
rpc_workers = 0
api_workers = 2
notify_nova_on_port_status_changes = {tells_nova}
notify_nova_on_port_data_changes = {tells_nova}
[quotas]
quota_port = -1
[database]
{self.database("neutron")}
[nova]
{LOGIN}{COMMON}""")
        host.run(f"{prefix}/bin/neutron-db-manage upgrade heads", timeout=600)
        version = host.run(f"{prefix}/bin/python3", "import importlib.metadata as m; print(m.version('neutron'))")
        if int(version.split(".")[0]) < 26:
            host.run("systemd-run -u neutron neutron-server")
        else:
            self.serve("neutron", "from neutron.wsgi.api import application", 9696, prefix, "--workers 2 --threads 16")
            host.run(f"systemd-run -u neutron-periodic {prefix}/bin/neutron-periodic-workers")
        self.await_port(9696)
        return version


def show_logs_on_failure(hosts):
    def hook(*failure):
        for host in hosts:
            print(host.run("journalctl -o cat | grep -E 'ERROR|CRITICAL|Error' | uniq | tail -n 25 | cut -c 1-400"), flush=True)
            print(host.run("selvage status; selvage get ports --json; ip -s link; virsh list --all; true"), flush=True)
        sys.__excepthook__(*failure)

    sys.excepthook = hook
