#!/bin/bash
# The service under systemd as process 1, in a container of this machine's own files: it comes back after trouble that lasts, and
# starts at boot.   service.sh BINARY [UNIT]
set -u
binary=$(realpath "$1") here=$(cd "$(dirname "$0")/../../.." && pwd) unit=${2:-}
[ "$(id -u)" = 0 ] || { echo "skipped: a container with systemd needs root"; exit 0; }
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
mkdir "$work/units" "$work/data"
sed "s|@PREFIX@/bin/selvage|/opt/test/selvage|" "${unit:-$here/Packaging/selvage.service.in}" >"$work/units/selvage.service"
cp "$binary" "$work/selvage"; cp "$here/Tests/System/Lab/eventually.sh" "$work/"
cat >"$work/units/test.target" <<'UNIT'
[Unit]
Requires=basic.target
Wants=test.service selvage.service
AllowIsolate=yes
UNIT
cat >"$work/units/test.service" <<'UNIT'
[Service]
Type=oneshot
ExecStart=/bin/bash -c 'bash /opt/test/inside >/opt/test/out 2>&1; systemctl exit --force'
UNIT
# Another program has the node's port for six seconds.
cat >"$work/inside" <<'INSIDE'
. /opt/test/eventually.sh
eventually 30 test -S /run/selvage.sock
systemctl is-active selvage && echo "started at boot"
systemctl stop selvage
timeout 6 python3 -c 'import socket, time; taken = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); taken.bind(("", 7420)); time.sleep(60)' &
is_taken() { ss -Hlun 'sport = :7420' | grep -q .; }
eventually 2 is_taken
systemctl start selvage
wait
eventually 10 /opt/test/selvage status >/dev/null 2>&1
echo "after $(systemctl show -p NRestarts --value selvage) restarts: $(systemctl is-active selvage)"
INSIDE
"$binary" cluster init --name n1 --address 127.0.0.1 --tunnel-address none --data "$work/data" >/dev/null || exit 1
mkdir "$work/root"
# In a mount namespace of its own: out here the directory stays empty, and nothing that is removed is this machine's.
# shellcheck disable=SC2016
unshare --mount --propagation private bash -c 'mount --bind / "$1/root" && mount -o remount,ro,bind "$1/root" && shift && exec "$@"' \
    inside "$work" systemd-nspawn --quiet --directory="$work/root" --volatile=overlay --boot --register=no --keep-unit \
    --private-network --bind="$work:/opt/test" --bind="$work/data:/var/lib/selvage" \
    --bind-ro="$work/units:/etc/systemd/system.control" -- --unit=test.target >"$work/console" 2>&1 </dev/null
cat "$work/out" 2>/dev/null
grep -q "started at boot" "$work/out" && grep -q "restarts: active" "$work/out" && exit 0
tail -n 20 "$work/console"
exit 1
