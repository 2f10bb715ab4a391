"""The policy oracle agrees with the cases that Kubernetes' documentation spells out."""
from cluster_policies import EVERYWHERE, admin, baseline, on_ports, rule
from oracle import Party, allows
from pytest import mark

WEB = Party("10.0.0.1", "n1", "shop", {"app": "web"}, {})
FOREIGN = Party("10.0.0.2", "n1", "other", {"app": "web"}, {"team": "x"})
DB = Party("10.0.0.3", "n2", "shop", {}, {}, [{"name": "sql", "protocol": "TCP", "containerPort": 80}])
CLIENTS = {"web": WEB, "foreign": FOREIGN, "outside": Party("198.51.100.1")}
PODS, TEAM = {"podSelector": {"matchLabels": {"app": "web"}}}, {"namespaceSelector": {"matchLabels": {"team": "x"}}}
ALL = "web foreign outside"


def peers(*entries):
    return {"ingress": [{"from": entries}]}


def ports(*entries):
    return {"ingress": [{"ports": entries}]}


@mark.kubernetes
@mark.quick
@mark.parametrize(("spec", "allowed"), [
    ({}, ""),
    (PODS, ALL),
    ({"ingress": [{}], "egress": []}, ALL),
    ({"ingress": [{}], "egress": [{"to": [TEAM]}]}, "foreign outside"),
    ({"policyTypes": ["Egress"]}, "foreign outside"),
    (peers(PODS), "web"),
    (peers(PODS, TEAM), "web foreign"),
    (peers(PODS | TEAM), "foreign"),
    (peers({"namespaceSelector": {}}), "web foreign"),
    (peers({"namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["x"]}]}}), "web"),
    (peers({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/31"]}}), "foreign outside"),
    (peers({"ipBlock": {"cidr": "::/0"}}), ""),
    (ports({"port": "sql"}), ALL),
    (ports({"port": 79, "endPort": 80}), ALL),
    (ports({"port": 79}, {"protocol": "UDP"}, {"port": "http"}), ""),
])
def test_who_reaches_the_database(spec, allowed):
    policies = [("shop", {"podSelector": {}} | spec)]
    assert [name for name, client in CLIENTS.items() if allows(policies, client, DB, "TCP", 80)] == allowed.split()
    assert allows(policies, Party("192.0.2.2", "n2"), DB, "TCP", 80)


ANY, OF_TEAM = {"namespaces": {}}, {"namespaces": TEAM["namespaceSelector"]}


def incoming(tier, *actions, peer=ANY, priority=10, **fields):
    return tier(ANY, priority, ingress=[rule(action, peer, **fields) for action in actions])


@mark.kubernetes
@mark.quick
@mark.parametrize(("tiers", "spec", "allowed"), [
    ([incoming(admin, "Deny", "Accept")], None, "outside"),
    ([incoming(admin, "Deny", peer=OF_TEAM)], {"ingress": [{}]}, "web outside itself"),
    ([incoming(admin, "Accept", peer=OF_TEAM)], {}, "foreign itself"),
    ([incoming(admin, "Pass", "Deny")], peers(PODS), "web itself"),
    ([incoming(admin, "Pass"), incoming(admin, "Accept"), incoming(baseline, "Deny")], None, "outside"),
    ([incoming(admin, "Deny"), incoming(admin, "Accept", peer=OF_TEAM, priority=9)], None, "foreign outside"),
    ([incoming(baseline, "Deny", priority=0), incoming(admin, "Accept")], None, f"{ALL} itself"),
    ([incoming(baseline, "Deny")], peers(PODS), "web itself"),
    ([incoming(baseline, "Pass", "Deny")], None, f"{ALL} itself"),
    ([incoming(admin, "Deny", protocols=[{"destinationNamedPort": "sql"}])], None, "outside"),
    ([incoming(admin, "Deny", protocols=[{"tcp": {"destinationPort": {"range": {"start": 79, "end": 80}}}}])], None, "outside"),
    ([incoming(admin, "Deny", protocols=on_ports(81) + on_ports(80, ["UDP"]))], None, f"{ALL} itself"),
    ([admin(OF_TEAM, egress=[rule("Deny", EVERYWHERE)])], None, "web outside itself"),
    ([admin(ANY, egress=[rule("Deny", {"nodes": {}})])], None, f"{ALL} itself"),
    ([admin(ANY, egress=[rule("Accept", ANY)])], {}, "itself"),
])
def test_tiers(tiers, spec, allowed):
    policies = [] if spec is None else [("shop", {"podSelector": {}} | spec)]
    request = DB, "TCP", 80, dict(zip("abc", tiers))
    assert [name for name, client in (CLIENTS | {"itself": DB}).items() if allows(policies, client, *request)] == allowed.split()
    assert allows(policies, Party("192.0.2.2", "n2", labels={}), *request)
