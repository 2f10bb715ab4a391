# shellcheck shell=bash
# How tests of labs fail. Sourced by lib.sh, here and in Tests/System/Kernel, and by scripts that don't need the rest of it.

# strict_timing: succeeds under `make timing`, which enforces tight bounds on time, rate and loss on an idle computer.
strict_timing() { [ "${SELVAGE_TIMING:-}" = strict ]; }

# bound TIGHT GENEROUS: prints the bound that applies. The generous one must hold on a busy computer, and must still
# fail if the feature is broken.
bound() { if strict_timing; then echo "$1"; else echo "$2"; fi; }

# absent GREP-ARGUMENT...: ends the test if grep finds a line, or can't search. `set -e` ignores a negated grep.
absent() {
    local status=0
    grep "$@" || status=$?
    [ $status = 1 ] && return
    echo "FAILED: must find nothing: grep $*"
    exit 1
}

# Exit statuses of a process that ended by SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV or SIGSYS.
CRASH_STATUSES='132|133|134|135|136|139|159'

# crashes LOG...: prints the lines that report a crash, and succeeds if there are any. Releases before 0.6.0 print
# nothing for most signals: only their exit status tells, which a lab's supervisor logs.
crashes() {
    grep -sHE -m 1 -e 'Fatal error' -e 'Signal [0-9]+: ' -e "(ended|exited) with status ($CRASH_STATUSES)\>" \
        -- "$@" </dev/null | grep .
}

# keep_logs NAME LOG...: saves logs for the test runner, which keeps them if the test fails.
keep_logs() {
    local target=${SELVAGE_TEST_LOGS:-}/$1 log
    [ -d "${SELVAGE_TEST_LOGS:-}" ] || return 0
    for log in "${@:2}"; do
        if [ -r "$log" ]; then mkdir -p "$target" && cat "$log" >>"$target/${log##*/}"; fi
    done
}

# end_lab LAB COMMAND...: ends a lab by this command for Selvage, and fails if one of its nodes had crashed. It may be
# another user's.
end_lab() {
    local lab=$1 status=0
    local logs=({/run/selvage-labs,"${XDG_RUNTIME_DIR:-/nonexistent}"/selvage-labs,/tmp/selvage-labs-*}/"$lab"/*.log)
    shift
    keep_logs "$lab" "${logs[@]}"
    if crashes "${logs[@]}"; then
        echo "FAILED: a node crashed"
        status=1
    fi
    "$@" lab down --lab "$lab" || status=1
    return $status
}
