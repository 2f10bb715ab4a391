#!/bin/bash
# The lane of real hosts: two Debian guests with Selvage as their service. They boot once; the checks share them.
#   run.sh BINARY [traffic | doctor | neighbors]     all unless named
#   run.sh BINARY encryption [SCENE...]              Tests/System/Encryption, in guests of its own
#   run.sh BINARY mishaps [SEED...]                  encrypted labs of Tests/System/Mishaps in one guest, with both engines
#   run.sh BINARY tracking                           Tests/System/Lab/tracking.sh in one guest, whose kernel has conntrack zones
#   run.sh BINARY balancing [SCENE...]               the same for Tests/System/Cluster/balancing.py
#   run.sh BINARY adoption [SCENE...]                the same for adoption.py, renames.py and attachments.py
#   run.sh BINARY kubernetes [STEP...]               the same for the scene `forwarding` of Tests/System/Kubernetes/mocked.py
#   run.sh BINARY bench PART TOOL [EARLIER-BINARY]   a part of Tests/Bench, with instructions as the clock
set -u
binary=$(realpath "$1") parts=${2:-traffic doctor neighbors}
cd "$(dirname "$0")" || exit
[ "$(id -u)" = 0 ] || { echo "the guests' disk and network need root: sudo make guests"; exit 1; }
work=$(mktemp -d)
trap 'code=$?; rm -rf "$work"; exit $code' EXIT
trap 'exit 130' INT TERM HUP
image=$(./image ../../../.build/guests) || exit
make -C ../../.. BIN="$binary" BUILT=1 DESTDIR="$work/root" install >"$work/install" 2>&1 || { cat "$work/install"; exit 1; }
install -D -t "$work/root/opt/lab" ../Lab/{lib,eventually,verdicts,tracking}.sh ../Lab/tracking.py
for directory in Cluster Kubernetes Mishaps harness; do install -D -t "$work/root/opt/System/$directory" "../$directory"/*.py; done
install -D -t "$work/root/opt/bench" ../../Bench/*.py
tar -cf "$work/cargo" -C "$work/root" . || exit
if [ "$parts" = encryption ]; then
    REBOOT=reset ./boot "$image" "$work/cargo" 2 /usr/bin/python3 -B ../Encryption/encryption.py "$binary" "${@:3}"
    exit
elif [ "$parts" = bench ] || [ "$parts" = balancing ] || [ "$parts" = kubernetes ] || [ "$parts" = mishaps ]; then
    ICOUNT=1 ./boot "$image" "$work/cargo" 1 "./$parts.sh" "${@:3}"
    exit
elif [ "$parts" = tracking ] || [ "$parts" = adoption ]; then
    ./boot "$image" "$work/cargo" 1 "./$parts.sh" "${@:3}"
    exit
fi
./boot "$image" "$work/cargo" 2 bash -c 'status=0; ./founding.sh || exit; for part; do "./$part.sh" || status=1; done; exit $status' run $parts
