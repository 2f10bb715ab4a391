#!/usr/bin/python3
"""The static binary on Debian 13: name lookups, `selvage install` beside packages, and the rpm.   install.py BINARY

STATIC and RELEASED name the static binary and that of the last release.
"""
import os

from rack import (
    INSTALL,
    boot,
    check,
    finish,
    output,
    prepare,
    refused,
    servers,
    wait_for,
)

prepare("platforms")
STATIC = os.environ["STATIC"]
for release in "1", "2":
    output(f"{servers.ROOT}/Packaging/rpm", STATIC, os.environ["SELVAGE_ISOLATED"] + "/deb", env=os.environ | {"RELEASE": release})
host, = boot("platforms", 1, options=[f"--bind-ro={STATIC}:/opt/static", f"--bind-ro={os.environ['RELEASED']}:/opt/released"])


def traces():
    return host.run(r"""ip -brief link | cut -d ' ' -f 1; nft list tables; pgrep -l '^sel' || true
        find /etc /usr /run \( -iname '*selvage*' -o -name 'mm-ctl*' \) ! -path '/run/systemd/*'""")


def check_clean(when):
    left = set(traces().split()) - set(CLEAN.split())
    check(f"{when} leaves only the node's data {' '.join(left)}", not left and host.run("ls /var/lib/selvage"))


def node_pid():
    wait_for(lambda: host.run("selvage get bridge t/lan"), 60, "the node")
    return host.run("systemctl show -P MainPID selvage")


CLEAN = traces()
refused("install needs root", "sudo", 1, lambda: host.run("setpriv --reuid=nobody /opt/static install"))
host.run("/opt/released install --files-only --prefix /usr/local")
host.run("selvage cluster init --name n1 --address 192.0.2.1; systemctl daemon-reload; systemctl enable --now selvage")
wait_for(lambda: host.run("selvage apply - --wait", "tenants: { t: { bridges: { lan: { subnet: 10.0.1.0/24 } } } }"), 60, "a network")
host.run("selvage attach t/lan; /opt/static install")
pid = node_pid()
check("install upgrades the last release, and restarts the node", not host.run(f"cmp /proc/{pid}/exe /opt/static"))
check("a second install changes nothing", "already installed" in host.run("selvage install") and node_pid() == pid)
host.run("rm /usr/local/bin/selvage; /opt/static install --files-only")
check("a repeated install makes up for a missed restart", "restarted" in host.run("selvage install") and node_pid() != pid)
host.run("cp /usr/lib/systemd/system/selvage.service /etc/systemd/system/")
refused("a unit that runs another binary is reported", "ExecStart", 1, lambda: host.run("selvage install --prefix /opt/other"))
host.run("rm /etc/systemd/system/selvage.service; selvage install --prefix /usr/local; selvage uninstall --prefix /opt/other")
node_pid()

host.run("""sed -i 's/^hosts:.*/hosts: files myhostname dns/' /etc/nsswitch.conf; echo 192.0.2.1 listed >>/etc/hosts
    echo nameserver 127.0.0.1 >/etc/resolv.conf; dnsmasq --no-resolv --no-hosts --local=/test/ --host-record=node.test,192.0.2.1 -z -a 127.0.0.1
    selvage cluster keys create probe --role viewer >/root/key""")
REMOTE = "selvage get bridges --ca /var/lib/selvage/authorities.pem --access-key /root/key --server"
host.run("selvage cluster upgrade --yes; selvage set host n1 dnsNames=listed,node.test")
wait_for(lambda: host.run(f"{REMOTE} listed"), 60, "a certificate with these names")
for name in "listed", "node.test":
    check(f"--server {name} resolves", "t/lan" in host.run(f"strace -fo /root/calls -e trace=%file {REMOTE} {name}"))
    check("without a library or OpenSSL's configuration", not host.run(r"grep -E '\.so\b|openssl|/ssl/|ossl' /root/calls || true"))
refused("an unknown name is an ordinary error", "missing.test", 5, lambda: host.run(f"{REMOTE} missing.test"))

host.run(f"{INSTALL} /opt/deb/selvage_*")
pid = node_pid()
refused("install refuses beside the deb", "belongs to a package", 1, lambda: host.run("/opt/static install"))
host.run("/usr/local/bin/selvage uninstall")
check("uninstall leaves the deb's files and service",
      not host.run("dpkg --verify selvage; find /usr/local -name '*selvage*'") and node_pid() == pid)
refused("and refuses to remove the deb", "package manager", 1, lambda: host.run("selvage uninstall --prefix /usr"))
host.run("apt-get remove -qy selvage; mv /var/lib/selvage /root/data; apt-get purge -qy selvage; mv /root/data /var/lib/selvage")

host.run("mount -t tmpfs -o size=1m full /usr/local")
refused("a full disk is named", "No space left", 1, lambda: host.run("/opt/static install"))
check_clean("a failed install")
host.run("""mount -o remount,size=200m /usr/local; mount --bind -o ro /usr/lib /usr/lib
    /opt/static install; systemctl enable --now selvage""")
check("with a read-only /usr the unit is in /etc", node_pid() and host.run("systemctl show -P FragmentPath selvage").startswith("/etc"))
host.run("selvage uninstall; umount -l /usr/lib")
check_clean("uninstall")

# rpm's database doesn't know Debian's /bin/sh.
host.run("rpm --nodeps -i /opt/deb/*-1.*.rpm; echo 'OPTIONS=--threads 2' >/etc/selvage/node.env; systemctl enable --now selvage")
pid = node_pid()
refused("install refuses beside the rpm", "belongs to a package", 1, lambda: host.run("/opt/static install"))
host.run("rpm --nodeps -U /opt/deb/*-2.*.rpm")
check("an rpm upgrade restarts the node with its options", node_pid() != pid and "--threads 2" in host.run(f"ps -o args {node_pid()}"))
check("and leaves the service enabled", host.run("systemctl is-enabled selvage") == "enabled")
host.run("rpm -e selvage; rm /etc/selvage/node.env.rpmsave; rmdir /etc/selvage")
check_clean("rpm -e")
finish()
