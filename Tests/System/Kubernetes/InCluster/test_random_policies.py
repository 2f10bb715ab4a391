"""Generated NetworkPolicies and ClusterNetworkPolicies, compared with an oracle. POLICY_SETS says how many."""
from pytest import mark
from random_policies import random_policies


@mark.modes("helm", "tenant")
def test_random_policies(k):
    random_policies(k)
