"""The Debian package in containers, alone and with real container runtimes, libvirt and OpenStack."""

from harness.processes import run
from harness.scripts import Script, case, released_binary, scripts
from harness.settings import BINARY, RELEASES, ROOT
from pytest import mark

# The scripts share the Debian installations in .build/roots, which they create on first use.
pytestmark = mark.needs("root", "systemd-nspawn", "mmdebstrap")
PROGRAMS = ["podman", "cri", "docker", "libvirt", "lxd", "hypervisors", "openstack", "instances", "terraform", "together", "firstday", "reboot", "outage"]


@mark.package
@mark.heavy
@scripts(case("Integrations/package.py"), case("Integrations/cloud_calls.py"))
def test_package(script):
    script.run()


@mark.integrations
@mark.long
def test_lintian(work):
    run(ROOT / "Packaging/deb", BINARY, work)
    run("lintian", "--allow-root", *work.glob("*.deb"))


@mark.integrations
@mark.long
@mark.alone
@scripts(*(case(f"Integrations/{name}.py") for name in ["compose", *PROGRAMS, "unattended"]))
def test_with(script):
    script.run()


@mark.integrations
@mark.long
def test_package_upgrade():
    Script("Integrations/together.py").run(released_binary(RELEASES[0]))
