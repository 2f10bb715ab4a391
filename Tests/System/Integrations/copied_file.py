#!/usr/bin/python3
"""In Debian 13 guests, the static binary (STATIC) installs itself and joins two nodes that have the deb.   copied_file.py BINARY"""
import os
import shutil
import subprocess
import sys
import tempfile

from rack import (
    BINARY,
    HERE,
    Guest,
    check,
    each,
    finish,
    found,
    output,
    servers,
    wait_for,
)

NETWORK = "tenants: { t: { bridges: { lan: { subnet: 10.0.1.0/24 } } } }"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
TRACES = """find /etc /usr -xdev; find /run /var/lib -maxdepth 1 -name '*selvage*'; ip -brief link | cut -d ' ' -f 1; nft list tables
    pgrep -l '^sel' || true"""


def start_guests(work):
    output(f"{servers.ROOT}/Packaging/deb", BINARY, f"{work}/deb")
    shutil.copy(os.environ["STATIC"], f"{work}/selvage")
    output("tar", "-cf", f"{work}/cargo", "-C", work, "deb", "selvage")
    image = output(f"{HERE}/../Guests/image", f"{servers.ROOT}/.build/guests", output(f"{HERE}/root", "platforms"))
    return subprocess.call([f"{HERE}/../Guests/boot", image, f"{work}/cargo", "3", sys.executable, *sys.argv], env=os.environ | {"REBOOT": "reset"})


def forwards(when):
    wait_for(lambda: copied.run("ping -c 3 -w 10 10.0.1.11"), 300, f"replies {when}")
    # A stopped process can't forward, so these packets prove the kernel's flows.
    replies = copied.run("""node=$(systemctl show -P MainPID selvage); ping -c 1 10.0.1.11; kill -STOP $node
        ping -c 4 -i 0.1 -w 5 10.0.1.11 || true; kill -CONT $node""")
    assert "4 received" in replies, replies
    check(f"the kernel datapath forwards {when}", "kernel datapath" in copied.run("selvage status --host n3"))


if "GUESTS" not in os.environ:
    with tempfile.TemporaryDirectory() as directory:
        sys.exit(start_guests(directory))
*packaged, copied = hosts = [Guest(f"h{number}") for number in (1, 2, 3)]
each(lambda host: wait_for(lambda: host.run("systemctl is-system-running --wait || true"), 600, "the boot"), hosts)
print("Linux", copied.run("uname -r"))
each(lambda host: host.run("tar -xf /dev/vdb deb; dpkg -i deb/selvage_*"), packaged)
before = set(copied.run(TRACES).splitlines())
copied.run("tar -xf /dev/vdb selvage; ./selvage install; rm selvage")
found(hosts, network=NETWORK)
for host, address in (packaged[0], "10.0.1.11"), (copied, "10.0.1.13"):
    wait_for(lambda host=host, address=address: host.run(f"selvage attach t/lan --address {address}"), 120, "an attachment")
forwards("to a packaged node")
boot_id = copied.run(f"{BOOT_ID}; systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")
wait_for(lambda: copied.run(BOOT_ID) != boot_id, 600, "the reboot")
forwards("after a reboot")
copied.run("selvage uninstall")
changed = before ^ set(copied.run(TRACES).splitlines())
check(f"uninstall leaves only the node's data: {' '.join(changed)}", changed == {"/var/lib/selvage"})
finish()
