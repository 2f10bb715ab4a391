#!/bin/bash
# Every example as a lab whose nodes work with the kernel's datapath: all that it expects, and the kernel refuses no request.
#   labs.sh [EXAMPLE...]    only these examples
set -u
cd "$(dirname "$0")/../../.." || exit 1
. Tests/System/Lab/verdicts.sh
failed=0
refuses_nothing() { "$SELVAGE" datapath --lab "$1" >"$TMPDIR/counters" && ! grep 'last refusal' "$TMPDIR/counters" >>"$TMPDIR/out"; }
[ $# -gt 0 ] || set -- cluster-examples/*.yaml
for example; do
    name=$(basename "$example" .yaml)
    example=cluster-examples/$name.yaml
    # This kernel has no xfrm interfaces, so hosts that have to encrypt take the other engine.
    engine=kernel; [ "$name" != encrypted ] || engine=userspace
    if timeout 60 "$SELVAGE" lab up "$example" --lab "$name" >"$TMPDIR/out" 2>&1 && grep -q " $engine datapath" "$TMPDIR/out" &&
        refuses_nothing "$name"; then
        echo "ok      $name: $(grep 'as expected\.' "$TMPDIR/out")"
    else
        failed=1; echo "FAILED  $name"; sed 's/^/        /' "$TMPDIR/out" | tail -n 40
    fi
    end_lab "$name" "$SELVAGE" || failed=1
done
exit $failed
