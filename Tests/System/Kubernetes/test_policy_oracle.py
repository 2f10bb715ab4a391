"""The policy oracle agrees with the cases that Kubernetes' documentation spells out."""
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
