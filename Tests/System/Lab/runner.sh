# shellcheck shell=bash
# Runs tests of labs and counts their results. Sourced with these variables:
#   work     a directory with the binary as `selvage`, which other users can read
#   scripts  the directory of the tests
#   depth    empty, or `full`
# A unit is a command that can be run again: a script, or a lab with all that is checked in it. A unit runs again alone
# if it ran beside others and failed by `fail_timed`. Every other failure is final, and so is a crash.
: "${work:?}" "${scripts:?}" "${depth?}"
# shellcheck source=Tests/System/Lab/verdicts.sh
. "$(dirname "${BASH_SOURCE[0]}")/verdicts.sh"
mkdir "$work/out"
touch "$work"/{results,again,timed,begun,ended}
# Set while units run beside each other.
beside=

# run NAME COMMAND...: one step of the unit that $unit runs again.
run() {
    local name=$1 began=$SECONDS result=ok status=0 output
    shift
    output=$(mktemp "$work/out/XXXXXX")
    "$@" >"$output" 2>&1 || status=$?
    if [ $status = "$TIMED_STATUS" ] && [ -n "$beside" ]; then
        result=again
        echo "$unit" >>"$work/again"
        echo "$name: $(sed -n 's/^FAILED (timed): //p' "$output" | head -n 1)" >>"$work/timed"
    elif [ $status != 0 ]; then
        result=FAILED
    fi
    {
        flock 9
        printf '%-7s %s (%s s)\n' $result "$name" $((SECONDS - began)) | tee -a "$work/results"
        [ $result = ok ] || sed 's/^/        /' "$output" | tail -n 40
    } 9>"$work/lock"
}

# script NAME FILE [VARIABLE=VALUE...]
script() {
    local unit seconds=240
    unit="script $(printf '%q ' "$@")"
    # One that hangs must not hold up the others: it takes less than two minutes, and twenty at full depth.
    [ -z "$depth" ] || seconds=1800
    run "$1" timeout --foreground $seconds env "${@:3}" bash "$scripts/$2" "$work/selvage"
}

# whole COMMAND...: notes that it began, and that it ran to its end: a shell that dies in between must not pass for a
# success.
whole() {
    echo "$*" >>"$work/begun"
    "$@"
    echo "$*" >>"$work/ended"
}

# leaves_nothing LAB [COMMAND...]: ends a lab, whose nodes must not have crashed; the command runs it as another user.
leaves_nothing() {
    end_lab "$1" "${@:2}" "$work/selvage" || return
    if pgrep -af "lab [s]upervise.*$1 " ||
        compgen -G "/run/selvage-labs/$1" || compgen -G "/tmp/selvage-labs-*/$1"; then
        return 1
    fi
}

# second_tries: runs the units whose timed checks failed again, one at a time.
second_tries() {
    local unit
    beside=
    while read -r unit <&3; do
        whole eval "$unit"
    done 3< <(sort -u "$work/again")
}

# summary: lists the checks that needed a second try, and fails if anything failed for good.
summary() {
    local failed
    failed=$(grep -c ^FAILED "$work/results")
    sed 's/^/second try: /' "$work/timed"
    echo "$(grep -c ^ok "$work/results") passed, $(wc -l <"$work/timed") needed a second try; $failed failed"
    if ! diff <(sort "$work/begun") <(sort "$work/ended") >"$work/lost"; then
        echo "FAILED: not run to the end:"
        cat "$work/lost"
        return 1
    fi
    [ "$failed" = 0 ]
}
