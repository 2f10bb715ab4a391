#!/bin/bash
# What an operator does on the second day: a manifest is applied beside bind, migrate and member; machines bring MACs of their
# own; slips that would cut machines off, or open them to everybody, are refused.   operators.sh BINARY
lab=test-operators; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    securityGroups: { web: { in: [{ protocol: icmp }, { protocol: tcp, port: 80 }] } }
    pools: { www: { members: [{ address: 10.0.1.12, port: 80, weight: 2 }] } }
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { a: {}, b: { address: 10.0.1.12/24, security: web }, c: { address: 10.0.1.13/24 } } }
    routers: { gw: { links: [{ bridge: web }] } }
lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/a: { host: h1, address: 10.0.1.11/24 }
    acme/web/b: { host: h2, address: 10.0.1.12/24 }
    acme/web/c: { host: h3, address: 10.0.1.13/24 }
YAML
up
sed '/^lab:/,$d' "$work/net.yaml" >"$work/drawing.yaml"
socket=$(ls -d /run/selvage-labs/$lab/h1.sock "${XDG_RUNTIME_DIR:-/nonexistent}"/selvage-labs/$lab/h1.sock 2>/dev/null | head -n 1)
reaches() { quietly at "acme/web/$1" ping -c 4 -i 0.2 -W 2 "$2"; }
port() { "$selvage" get ports "acme/web/$1" --lab $lab -o json; }
bound() { port "$1" | grep -q "\"host\" : \"$2\""; }
apply() { "$selvage" apply "$1" --lab $lab "${@:2}" >"$work/out" 2>&1; }

# MACs that a hypervisor made up: nothing in the drawing has them.
for machine in a b c; do
    at acme/web/$machine ip link set eth0 address 52:54:00:00:00:0$machine || fail "no other MAC for $machine"
done
"$selvage" bind acme/web/b h2 "$(port b | sed -n 's/.*"interface" : "\(.*\)".*/\1/p')" --lab $lab >"$work/out" 2>&1 || fail "bind"
reaches a 10.0.1.12 || fail "a machine in a security group is not reached by its own MAC"
reaches a 10.0.1.13 || fail "a machine with an address is not reached by its own MAC"
reaches b 10.0.1.1 || fail "the router is not reached from it"
learned() { port "$1" | grep -q "\"mac\" : \"$2\"" && port "$1" | grep -q '"macSource" : "learned"'; }
eventually 10 learned b 52:54:00:00:00:0b || fail "the MAC was not learned: $(port b)"

# A client writes back what it read before the machine got this MAC.
curl -sS --unix-socket "$socket" http://localhost/v1/ports/acme%2Fweb%2Fb >"$work/port.json"
python3 - "$work/port.json" <<'PY'
import json, sys
port = json.load(open(sys.argv[1]))
port["mac"] = "52:54:00:00:00:99"
json.dump({key: port[key] for key in port if key not in ("created", "revision")}, open(sys.argv[1], "w"))
PY
curl -sSf --unix-socket "$socket" -X PUT -H 'content-type: application/json' --data-binary "@$work/port.json" http://localhost/v1/ports/acme%2Fweb%2Fb >"$work/out" 2>&1 || fail "PUT"
learned b 52:54:00:00:00:0b || fail "a client's old copy of the port changed its MAC: $(port b)"

# The same drawing again: machines stay where they are, and what they are.
apply "$work/drawing.yaml" || fail "apply"
bound b h2 && learned b 52:54:00:00:00:0b || fail "apply took a machine off the network: $(port b)"
reaches a 10.0.1.12 || fail "apply cut a machine off"

# What a manifest names takes effect once, and does not undo what came later.
sed 's/b: { address/b: { host: h2, interface: tap7, address/' "$work/drawing.yaml" >"$work/named.yaml"
apply "$work/named.yaml" && port b | grep -q '"interface" : "tap7"' || fail "a binding that is named does not take effect"
port b | grep -q '"macSource" : "suggested"' || fail "another interface has the MAC of the one before"
"$selvage" migrate acme/web/b h3 --lab $lab >"$work/out" 2>&1 || fail "migrate"
apply "$work/named.yaml" && bound b h3 || fail "apply moved a machine back"
"$selvage" diff "$work/named.yaml" --lab $lab >"$work/out" 2>&1 || fail "diff sees a change"
sed 's/interface: tap7/interface: tap8/' "$work/named.yaml" >"$work/other.yaml"
apply "$work/other.yaml" && bound b h2 || fail "another binding does not take effect"

member() { "$selvage" member acme/www --lab $lab; }
"$selvage" member acme/www 10.0.1.12:80 --state drain --lab $lab >"$work/out" 2>&1 || fail "member"
apply "$work/drawing.yaml" && member | grep -q drain || fail "apply undid member --state: $(member)"

# Another machine with another MAC behind the same interface: what is dropped for its source is told.
at acme/web/c ip link set eth0 address 52:54:00:00:00:1c
reaches c 10.0.1.11 && reaches a 10.0.1.13 || fail "a machine without a security group is not reached by another MAC"
sed 's/c: { address: 10.0.1.13\/24/&, security: web/' "$work/drawing.yaml" >"$work/held.yaml"
apply "$work/held.yaml" && eventually 10 learned c 52:54:00:00:00:1c || fail "the MAC is lost: $(port c)"
at acme/web/c ip link set eth0 address 52:54:00:00:00:2c
reaches c 10.0.1.11 && fail "a machine in a security group sends from any MAC"
"$selvage" status --lab $lab >"$work/out" 2>&1
grep -q 'acme/web/c: .*52:54:00:00:00:2c' "$work/out" || fail "status does not tell of frames that are dropped"
"$selvage" trace acme/web/c 'icmp to 10.0.1.11' --lab $lab >"$work/out" 2>&1
grep -q 'source .*52:54:00:00:00:2c' "$work/out" || fail "trace does not tell of frames that are dropped"

# Slips.
ask() { curl -sS --unix-socket "$socket" -H 'content-type: application/yaml' --data-binary "@$1" "http://localhost/v1/apply?$2" >"$work/out" 2>&1; }
revision() { "$selvage" get ports --lab $lab -o json | grep -c '"name"'; }
before=$(revision)
printf 'tenants: { acme: {} }\n' >"$work/gone.yaml"
ask "$work/gone.yaml" dry-run=true && grep -q '"applied":false' "$work/out" || fail "dry-run=true is not dryRun"
ask "$work/gone.yaml" dryrun=true && grep -q 'did you mean' "$work/out" || fail "an unknown parameter is taken"
refused() { apply "$1" && fail "$2 was taken"; grep -q -- "$3" "$work/out" || fail "$2: no word of \"$3\""; }
printf 'tenants:\n  acme:\n    # bridges: {}\n' >"$work/empty.yaml"
refused "$work/empty.yaml" "an empty tenant" "would delete"
printf 'tenants:\n  slip:\n    bridges: { b: {} }\n    securityGroups:\n      ssh:\n        in:\n          - # protocol: tcp\n            # port: 22\n' >"$work/open.yaml"
refused "$work/open.yaml" "a rule whose lines are comments" "allow all traffic"
[ "$(revision)" = "$before" ] || fail "a slip changed the network"
echo "an operator's second day: nothing was cut off, nothing opened"
