#!/bin/bash
# Tracked connections of tenants with equal addresses, on Debian's kernel.
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 100 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
# Labs keep their files in /run, which has 100 MB here. Nodes refuse changes with less than 64 MB free.
at h1 mount -o remount,size=300M /run || exit
ssh -F "$GUESTS/ssh_config" -n h1 DATAPATH=kernel COUNT=300 FLOWS=1500 bash /opt/lab/tracking.sh /usr/local/bin/selvage
