#!/bin/bash
# Encrypted labs of the mishap generator on Debian's kernel. Every other host has the kernel's engine.
#   mishaps.sh [SEED...]
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 100 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
ssh -F "$GUESTS/ssh_config" -n h1 python3 /opt/mishaps/mishaps.py /usr/local/bin/selvage "${@:-3002}" \
    --encrypt yes --engine kernel --slowness 5 --at-once 1
