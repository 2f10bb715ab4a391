#!/bin/bash
# The runner of labs can fail: a crash and an unmarked failure are final, and only a timed check gets a second try.
#   runner-test.sh BINARY
set -u
binary=$(realpath "$1")
lib=$(cd "$(dirname "$0")" && pwd)
base=$(mktemp -d)
chmod 755 "$base"
trap 'rm -rf "$base"' EXIT
export LIB=$lib LAB=test-runner-$$
# A debug build would print a backtrace, which takes long. The crash must be seen without one.
export SWIFT_BACKTRACE=enable=no
unprivileged=(setpriv --reuid=nobody --regid=nogroup --clear-groups env -u XDG_RUNTIME_DIR HOME=/nonexistent)
printf 'tenants: { t: { bridges: { b: {} } } }\nlab: { hosts: [h1] }\n' >"$base/net.yaml"

# Ends the node as a wrong pointer does, and waits until the supervisor has noticed.
cat >"$base/crash" <<'SH'
. "$LIB/eventually.sh"
node=$(pgrep -f "^selvage node --data /.*/$LAB/h1.data") || exit
log=$(tr '\0' '\n' <"/proc/$node/cmdline" | sed -n 's/h1.data$/lab.log/p')
kill -SEGV "$node" && eventually 30 grep -q 'the node of h1 ended' "$log"
SH

# A test that does FIRST at its first try and SECOND at its second.
cat >"$base/test.sh" <<'SH'
lab=$LAB; . "$LIB/lib.sh"
crash() { cp "$BASE/net.yaml" "$work" && up && bash "$BASE/crash"; }
echo try >>"$TRIES"
if [ "$(wc -l <"$TRIES")" = 1 ]; then eval "$FIRST"; else eval "$SECOND"; fi
SH

tries() { script "the test" test.sh BASE="$base" TRIES="$work/tries" FIRST="$1" SECOND="${2:-true}"; }

# crashing_example [COMMAND...]: a lab as the runner starts those of examples; the command runs it as another user.
crashing_example() {
    echo try >>"$work/tries"
    run up "$@" "$work/selvage" lab up "$base/net.yaml" --lab "$LAB"
    run crash bash "$base/crash"
    run down leaves_nothing "$LAB" "$@"
}

passed=0
# expect WHAT STATUS TRIES PATTERN COMMAND...: a run of this unit ends with the status after so many tries, and prints
# the pattern.
expect() {
    local what=$1 expected="$2 $3" pattern=$4 found work
    shift 4
    work=$(mktemp -d "$base/XXXXXX")
    chmod 755 "$work"
    ln "$base/selvage" "$work/selvage"
    (
        scripts=$base depth=
        # shellcheck source=Tests/System/Lab/runner.sh
        . "$lib/runner.sh"
        beside=1
        whole "$@"
        second_tries
        summary
    ) >"$work/printed" 2>&1
    found="$? $(wc -l <"$work/tries")"
    if [ "$found" = "$expected" ] && grep -q -- "$pattern" "$work/printed"; then
        passed=$((passed + 1))
        echo "ok      $what"
    else
        echo "FAILED  $what: status and tries are $found, not $expected, or it doesn't print: $pattern"
        cat "$work/printed"
        exit 1
    fi
}

install -m 755 "$binary" "$base/selvage"
expect "a test that passes runs once" 0 1 '^1 passed, 0 needed' tries true
expect "an unmarked failure is final" 1 1 'FAILED: wrong' tries 'fail wrong'
expect "a line that must be absent ends a test" 1 1 'must find nothing' tries 'absent root /etc/passwd; true'
expect "a file that can't be searched ends a test" 1 1 'must find nothing' tries 'absent root /nonexistent; true'
expect "a timed check gets a second try, and is listed" 0 2 '^second try: the test: slow$' tries 'fail_timed slow'
expect "a timed check gets no third try" 1 2 '; 1 failed' tries 'fail_timed slow' 'fail_timed slow'
expect "a crash is final although all checks passed" 1 1 'a node crashed' tries crash
expect "a crash is final although a timed check failed" 1 1 'a node crashed' tries 'crash; fail_timed slow'
expect "a crash is final although its lab has ended" 1 1 'a node crashed' tries 'crash; down'
expect "a crash in an example's lab is final" 1 1 'a node crashed' crashing_example
if [ "$(id -u)" = 0 ]; then
    expect "a crash in a lab without root is final" 1 1 'a node crashed' crashing_example "${unprivileged[@]}"
fi
echo "$passed passed, 0 failed"
