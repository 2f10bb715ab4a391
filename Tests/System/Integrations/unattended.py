#!/usr/bin/python3
"""The examples for Ansible and cloud-init, run by the real programs on fresh Debian hosts.   unattended.py BINARY"""
import json
import re

from rack import boot, check, each, finish, prepare, servers, wait_for

PLAYBOOK = ("LC_ALL=C.UTF-8 HOME=/root ANSIBLE_PIPELINING=1 ANSIBLE_HOST_KEY_CHECKING=0 ansible-playbook -v -u root -i /root/inventory "
            "cluster-examples/unattended/ansible.yaml -e selvage_package=$(ls /opt/deb/selvage_*)")
SEED = "/var/lib/cloud/seed/nocloud"


def members():
    return {node["name"]: (node["peerAddress"], node["role"], node["status"]) for node in json.loads(n1.run("selvage cluster list --json"))}


def expected(prefix, numbers, role):
    return {f"{prefix}{number}": (f"192.0.2.{number}:7420", role, "up") for number in numbers}


prepare("unattended")
# cloud-init must not search for a data source at boot. The test runs its stages later, with a local seed.
hosts = boot("unattended", 5, options=["--bind-ro=/etc/os-release:/etc/cloud/cloud-init.disabled"])
n1 = hosts[0]

public_key = n1.run("mkdir -p /root/.ssh; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub")
for host in hosts[:3]:
    host.run("mkdir -p /root/.ssh; cat >/root/.ssh/authorized_keys; systemctl start ssh", public_key)
n1.run("cat >/root/inventory", "[selvage]\n192.0.2.1\n192.0.2.2\n192.0.2.3 selvage_address=192.0.2.3\n")
log = n1.run(PLAYBOOK, timeout=900)
voters = expected("n", [1, 2, 3], "voter")
check("the playbook creates a cluster of three", wait_for(lambda: members() == voters, 60, "three voters"))
check("it logs no token", "selvage-join." not in log + "".join(host.run("journalctl -q") for host in hosts[:3]))
STATE = "selvage cluster token --list; selvage export; systemctl show -p MainPID selvage"
before = n1.run(STATE)
log = n1.run(PLAYBOOK, timeout=900)
check("its second run changes nothing", re.findall(r"changed=(\d+)", log) == ["0"] * 3 and n1.run(STATE) == before)

n1.run("systemd-run python3 -m http.server --directory /opt/deb 8000")
url = "http://192.0.2.1:8000/" + n1.run("basename /opt/deb/selvage_*")
wait_for(lambda: n1.run(f"curl -fsI {url}"), 60, "the web server")
user_data = servers.page("cluster-examples/unattended/cloud-init.yaml").replace("PACKAGE_URL", url)
user_data = user_data.replace("JOIN_TOKEN", n1.run("selvage cluster token --uses 2 --role learner"))
for number, host in enumerate(hosts[3:], 4):
    host.run("cat >/etc/cloud/cloud.cfg.d/99-test.cfg; rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*",
             "datasource_list: [NoCloud]\nnetwork: {config: disabled}\ncloud_config_modules: [runcmd]\n"
             "cloud_init_modules: [write-files, set_hostname]\ncloud_final_modules: [scripts-user]\n")
    host.run(f"mkdir -p {SEED}; cat >{SEED}/meta-data", f"instance-id: i-{number}\nlocal-hostname: worker{number}\n")
    host.run(f"cat >{SEED}/user-data; cloud-init schema --config-file {SEED}/user-data", user_data)
STAGES = "cloud-init init --local; cloud-init init; cloud-init modules --mode config; cloud-init modules --mode final"
each(lambda host: host.run(STAGES, timeout=600), hosts[3:])
check("two hosts join concurrently with one cloud-init file",
      wait_for(lambda: members() == voters | expected("worker", [4, 5], "learner"), 60, "two learners"))
check("cloud-init logs no token", "selvage-join." not in hosts[3].run("cat /var/log/cloud-init*.log"))
finish()
