#!/usr/bin/python3
"""The manual's example for Terraform or OpenTofu, against a node alone.   terraform.py BINARY

Debian has neither program nor provider. TERRAFORM names the program, TERRAFORM_PROVIDER the file terraform-provider-openstack_vVERSION.
"""
import json
import os
import sys

from cloud import OUTSIDE
from rack import INSTALL, boot, check, documented, finish, found, output, prepare

program, provider = os.environ.get("TERRAFORM"), os.environ.get("TERRAFORM_PROVIDER")
if not program or not provider:
    print("skipped: set TERRAFORM and TERRAFORM_PROVIDER")
    sys.exit()
prepare("plain")
version = provider.rpartition("_v")[2]
folder = f"terraform-provider-openstack/openstack/{version}/linux_{output('dpkg', '--print-architecture')}"
files = [f"--bind-ro={provider}:/opt/plugins/{registry}/{folder}/{os.path.basename(provider)}"
         for registry in ("registry.terraform.io", "registry.opentofu.org")]
(n1,) = hosts = boot("plain", 1, options=[f"--bind-ro={program}:/usr/local/bin/terraform", *files])
n1.run(f"{INSTALL} /opt/deb/selvage_*")
found(hosts, network=OUTSIDE)
n1.run(documented("how-to/openstack.md", "sh").partition("\nopenstack ")[0] + "\nexport -p | grep ' OS_' >/srv/openrc")
n1.run("cat >/srv/main.tf", documented("how-to/openstack.md", "hcl"))


def terraform(command):
    return n1.run(f". /srv/openrc; cd /srv; terraform {command} -no-color", timeout=600)


def listed(kind):
    return [item for item in json.loads(n1.run(f"selvage get {kind} --json")) if item["name"].startswith("openstack.")]


terraform("init -plugin-dir /opt/plugins")
check(f"provider {version}: {terraform('apply -auto-approve').splitlines()[-1]}", len(listed("bridges")) == 2 and listed("routers")[0]["floating"])
check("a second plan is empty", "No changes" in terraform("plan -detailed-exitcode"))
check(terraform("destroy -auto-approve").splitlines()[-1], not listed("bridges") + listed("routers") + listed("ports"))
finish()
