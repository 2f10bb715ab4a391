#!/bin/bash
# `selvage install` on a host with OpenRC.   openrc.sh STATIC-BINARY
set -euo pipefail
here=$(dirname "$(realpath "$0")")
if [ "$1" != --inside ]; then
    root=$("$here/root" openrc)
    exec systemd-nspawn --quiet --directory="$root" --volatile=overlay --as-pid2 --register=no --keep-unit --private-network --pipe \
        --bind-ro="$(realpath "$1"):/opt/selvage" --bind-ro="$here/..:/opt/tests" /opt/tests/Integrations/openrc.sh --inside
fi
# shellcheck source=Tests/System/Lab/eventually.sh
. "$here/../Lab/eventually.sh"
node() { pgrep -fx '/usr/local/bin/selvage node --datapath userspace --threads 2'; }
replaced() { selvage status && [ "$(node)" != "$1" ]; }
set -x
# This creates the state directory, as a boot would.
rc-update --update
echo default >/run/openrc/softlevel
/opt/selvage install | grep 'rc-update add selvage default'
echo 'OPTIONS=--datapath userspace --threads 2' >/etc/selvage/node.env
selvage cluster init --name n1 --address 127.0.0.1 --tunnel-address none
rc-update add selvage default
rc-service selvage start
eventually 30 selvage status

pid=$(node)
kill -KILL "$pid"
eventually 30 replaced "$pid"
pid=$(node)
echo '# an earlier version' >>/etc/init.d/selvage
selvage install | grep restarted
eventually 30 replaced "$pid"

selvage uninstall
[ -z "$(node)" ]
[ "$(find /etc /usr -name '*selvage*')" = /etc/selvage ]
