#!/bin/bash
# Upgrades from releases, with both tunnel protocols and both engines; then credentials with their commands.
#   upgrades.sh BINARY VERSION...
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")"
releases=()
for version in "${@:2}"; do
    old=$(./build-release "$version")
    releases+=("$old")
    for tunnel in vxlan gre; do
        echo "== from $version, $tunnel"
        TUNNEL=$tunnel DATAPATH=userspace /usr/bin/python3 upgrade.py "$binary" "$old"
        if [ "$(id -u)" = 0 ]; then
            TUNNEL=$tunnel DATAPATH=kernel ../Kernel/uml -t 900 /usr/bin/python3 upgrade.py "$binary" "$old"
        else
            echo "skipped: the kernel's engine needs root"
        fi
    done
done
/usr/bin/python3 credentials.py "$binary" "${releases[@]}"
