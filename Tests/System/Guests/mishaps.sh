#!/bin/bash
# Encrypted labs of the mishap generator on Debian's kernel. Every other host has the kernel's engine.
#   mishaps.sh [SEED...]
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 300 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
ssh -F "$GUESTS/ssh_config" -n h1 python3 /opt/System/Mishaps/mishaps.py /usr/local/bin/selvage "${@:-3002}" \
    --encrypt yes --engine kernel --slowness 2 --at-once 1 && exit
# The logs end with the guest.
ssh -F "$GUESTS/ssh_config" -n h1 "find /var/tmp/selvage-mishaps-* -name '*.log' -exec tail -n 40 {} +"
exit 1
