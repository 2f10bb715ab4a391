# shellcheck shell=bash
# Helpers of the tests in Debian guests, which `boot` runs. h1 and h2 are hosts; vm1 is a machine on h1, vm2 one on h2.
set -u
export LC_ALL=C
cd "$(dirname "${BASH_SOURCE[0]}")" || exit
. ../Lab/eventually.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
passed=0 failed=0 port=acme/web/vm1

# at PLACE COMMAND...: on a host, or in a machine.
at() {
    local place=$1; shift
    case $place in vm*) set -- ip netns exec "$place" "$@"; place=h${place#vm} ;; esac
    timeout 120 ssh -F "$GUESTS/ssh_config" -n "$place" "$(printf '%q ' "$@")"
}

# soon COMMAND...: tries it 30 times. An emulated host may take a second to answer, and `eventually` counts nothing but pauses.
soon() { eventually 3 "$@"; }

# call HOST FUNCTION [ARGUMENT...]: calls a function of this script on a host.
call() { at "$1" bash --norc -euc "$(declare -f "$2"); $(printf '%q ' "${@:2}")"; }

# check NAME COMMAND...: the command must succeed. It may set `seen` to the figure that it measured.
check() {
    local name=$1 began=$EPOCHSECONDS; shift; seen=
    if "$@" >"$work/out" 2>&1; then
        passed=$((passed + 1)); echo "ok      $name${seen:+: $seen}"
    else
        failed=$((failed + 1)); echo "FAILED  $name${seen:+: $seen}"
        { tail -n 15 "$work/out"; logs "$began"; } | sed 's/^/        /'
        return 1
    fi
}

# logs SINCE: how both nodes are, and what they logged since then (seconds of the epoch).
logs() {
    local host
    for host in h1 h2; do
        echo "-- $host"
        at $host sh -c "selvage status; selvage tunnels; journalctl --unit selvage --since @$1 --lines 15 --no-pager --output cat" 2>&1 ||
            tail -n 20 "$GUESTS/$host.console"
    done | cut -c 1-300
}

finish() { echo "$passed passed, $failed failed"; [ $failed = 0 ]; }

# ready HOST: its node answers, has a leader, all ports are bound and there are no problems.
ready() {
    at "$1" selvage status --host "$1" >"$work/status" 2>&1 || { cat "$work/status"; return 1; }
    ! grep -E 'STALE|not bound|problem' "$work/status"
}
both_ready() { ready h1 && ready h2; }

reaches() { at "$1" ping -c 1 -W 1 "$2"; }

# engine HOST ENGINE: has the node work with an engine.
engine() {
    runs "$@" || { at "$1" sh -c "echo 'OPTIONS=--datapath $2' >/etc/selvage/node.env" && call "$1" restart && soon runs "$@"; }
}
restart() { systemctl restart selvage; }
runs() { at "$1" selvage status --host "$1" | grep " $2 datapath"; }

# tunnel gre|vxlan: changes the tunnels between hosts; returns when machines reach each other by them.
tunnel() {
    at h1 sh -c "sed 's/^tunnel: .*/tunnel: $1/' /root/net.yaml | selvage apply - --wait" && soon tunneled "$1" &&
        soon reaches vm2 10.0.1.11
}
tunneled() { at h1 selvage tunnels | grep " $1 .* up "; }

answers() { grep -c 'bytes from' "$work/ping"; }
answered() { [ "$(answers)" -ge "$1" ]; }

# longest: how many pings in a row were not answered at worst.
longest() {
    awk '/packets transmitted/ { answer($1 + 1) } match($0, /icmp_seq=[0-9]+/) { answer(substr($0, RSTART + 9, RLENGTH - 9) + 0) }
        function answer(n) { if (n - last - 1 > most) most = n - last - 1; if (n > last) last = n } END { print most + 0 }' "$work/ping"
}

# cuts COMMAND...: runs it while vm2 pings vm1 20 times a second, and until 40 more were answered. No second may pass without an answer.
# Only pings that were lost count, not late ones: an emulated host stands still at times, and what is on its way to it waits.
cuts() {
    local ping status
    : >"$work/ping"
    at vm2 sh -c 'echo $$ >/run/ping; exec ping -n -i 0.05 10.0.1.11' >"$work/ping" 2>&1 & ping=$!
    eventually 10 answered 20 || { echo "no answers before: $*"; tail -n 3 "$work/ping"; }
    "$@"; status=$?
    eventually 15 answered $(($(answers) + 40)) || { echo "no answers after: $*"; status=1; }
    at h2 sh -c 'kill -INT $(cat /run/ping)'; wait $ping
    tail -n 3 "$work/ping"
    seen=$(($(longest) * 50))
    [ "$seen" -lt 1000 ] || status=1
    seen="cut off for $seen ms"
    ! grep -q DUP "$work/ping" || { status=1; seen="$seen, pings answered twice"; }
    return $status
}
