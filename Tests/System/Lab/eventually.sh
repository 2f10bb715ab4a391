# shellcheck shell=bash
# Sourced by lib.sh, here and in Tests/System/Kernel, and by scripts that don't need the rest of it.

# A pipe that nobody writes to: reading from it is a pause that starts no process and leaves $! as it is.
exec {silent_pipe}<> <(:)

# eventually SECONDS COMMAND...: waits until the command succeeds; its status when the time is over.
# Only pauses count, so that a slow machine gets as many tries. A command of 20 ms or more, such as a query to a node, is followed
# by a pause of 100 ms instead of 20: polling must not disturb labs that measure gaps.
eventually() {
    local _left=$(($1 * 100)) _began _pause _status; shift     # Hundredths of a second.
    while true; do
        _began=${EPOCHREALTIME/[.,]/}
        "$@" && return
        _status=$?
        [ $_left -gt 0 ] || return $_status
        _pause=02; [ $((${EPOCHREALTIME/[.,]/} - _began)) -lt 20000 ] || _pause=10
        _left=$((_left - _pause))
        read -rt 0.$_pause -u "$silent_pipe" || true
    done
}
