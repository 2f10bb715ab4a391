#!/bin/bash
# The boundary between hosts and virtual networks: a search for frames that cross it, then known cases.
#   boundary.sh BINARY     STEPS of the search; CASES=no leaves out the cases
set -eu
here=$(dirname "$0")
if [ "$(id -u)" != 0 ]; then
    echo "skipped: it needs root"
    exit 0
fi
/usr/bin/python3 -B "$here/crossings.py" "$1"
[ "${CASES:-}" = no ] || /usr/bin/python3 -B "$here/boundary.py" "$1"
