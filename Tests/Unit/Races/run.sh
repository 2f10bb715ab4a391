#!/bin/bash
# Unit tests under ThreadSanitizer.   run.sh SCRATCH [FILTER]
# Without a filter it only checks that the sanitizer works here.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$1"
scratch=$(realpath "$1")
filter=${2:-}

fail() {
    echo "races: $*" >&2
    exit 1
}

"$(dirname "$(realpath "$(command -v swift)")")/clang" -O1 -fPIC -Wall -Werror -c "$here/mutex.c" -o "$scratch/mutex.o"
flags=(-Xlinker "$scratch/mutex.o")
for symbol in $(nm -u "$scratch/mutex.o" | sed -n 's/.* __real_//p'); do
    flags+=(-Xlinker "--wrap=$symbol")
done

# A report makes the process end with this status.
reported=66
export TSAN_OPTIONS="exitcode=$reported ${TSAN_OPTIONS:-}"
swiftc -parse-as-library -sanitize=thread -g "${flags[@]}" "$here/probe.swift" -o "$scratch/probe"
"$scratch/probe" locked || fail "the sanitizer doesn't run here, or doesn't understand this Swift's Mutex: see mutex.c"
for mistake in bare two-locks; do
    status=0
    "$scratch/probe" "$mistake" 2>"$scratch/probe.log" || status=$?
    [ "$status" = "$reported" ] || fail "the sanitizer missed the race of 'probe $mistake' (status $status)"
done
echo "races: the sanitizer accepts a contended Mutex, and reports data without a lock or with two"
[ -n "$filter" ] || exit 0

swift build --build-tests --sanitize=thread --scratch-path "$scratch" "${flags[@]}"
# Tests make network namespaces.
root=()
[ "$(id -u)" = 0 ] || root=(unshare --user --map-root-user)
# One test at a time: the sanitizer slows them down, and some have deadlines.
"${root[@]}" "$scratch/debug/selvagePackageTests.xctest" --testing-library swift-testing --no-parallel --filter "$filter" 2>&1 |
    swift demangle --simplified | tee "$scratch/tests.log"
grep -q 'Test run with [1-9][0-9]* test' "$scratch/tests.log" || fail "no test matches $filter"
if grep -q 'WARNING: ThreadSanitizer' "$scratch/tests.log"; then fail "see the reports in $scratch/tests.log"; fi
