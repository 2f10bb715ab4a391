#!/bin/bash
# Doctor in a lab, and its bundle, which must have no secret of the cluster.   doctor.sh BINARY
lab=${LAB:-test-doctor}
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    routers:
      gw:
        bgp: { as: 64601 }
        ports:
          out:
            host: h1
            interface: wan
            address: 100.64.7.2/30
            peers: [{ address: 100.64.7.1, as: 64700, password: correct-horse }]
            snippet: "define community_of_ours = 4711;"
lab:
  hosts: [h1, h2]
  outside:
    address: 198.51.100.10/24
    routers:
      peer: { as: 64700, links: { acme/gw/out: 100.64.7.1/30 } }
YAML
up
ask() { "$selvage" "$@" --lab "$lab"; }
eventually 20 quietly ask doctor || fail "a healthy lab has problems"
[ "$(grep -c '^ok .* in 2 directions$' "$work/out")" = 5 ] || fail "not all was tried"

directory=$(dirname "$(find /run/selvage-labs "${XDG_RUNTIME_DIR:-/run}"/selvage-labs "/tmp/selvage-labs-$(id -u)" -path "*/$lab/h1.log" 2>/dev/null | head -n 1)")
token=$(ask cluster token) || fail "no token"
key=$(ask cluster keys create ci --role operator) || fail "no key"
{
    echo correct-horse
    echo community_of_ours
    cut -d . -f 3 <<<"$token"
    echo "${key##*.}"
    cat "$directory"/h?.data/flow-state.keys "$directory"/h?.data/*.key | grep -v -- ----- | grep .
} >"$work/secrets"
[ "$(wc -l <"$work/secrets")" -ge 12 ] || fail "the test hasn't found all secrets"
prints correct-horse ask export || fail "the cluster has no password"
# No node logs a secret, but it quotes other programs.
{
    echo "a daemon says: correct-horse; define community_of_ours = 4711;"
    echo "a client says: $token $key"
    cat "$directory"/h1.data/flow-state.keys "$directory"/h1.data/*.key
} >>"$directory/h1.log"

quietly ask lab kill h2 || fail "lab kill"
ask doctor --bundle "$work/bundle" >"$work/out" 2>&1
[ $? = 1 ] || fail "a dead node is no problem"
grep -q "selvage lab start h2" "$work/out" || fail "no remedy for a dead node"
for text in "==== versions" "node h2: no node answers" "==== cluster" "==== status of h1" 100.64.7.1 "node h2 is ready" "a daemon says"; do
    grep -qF -- "$text" "$work/bundle" || fail "the bundle lacks: $text"
done
absent -F -f "$work/secrets" "$work/bundle"
absent "not available" "$work/bundle"
[ "$(stat -c %a "$work/bundle")" = 600 ] || fail "others may read the bundle"

# On the host of the dead node, the topology comes from its files.
at h2 "$selvage" doctor --data "$directory/h2.data" --socket "$directory/h2.sock" --bundle "$work/stopped" >"$work/out" 2>&1
grep -qF 100.64.7.1 "$work/stopped" || fail "the bundle of a stopped node lacks the topology"
absent -F -f "$work/secrets" "$work/stopped"
echo passed
