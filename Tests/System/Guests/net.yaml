# Two machines, one on each host. Their hypervisors gave them their MACs, so the cluster has to learn these. vm1 takes nothing but pings
# from others: what it began itself goes on because connections are known.
tunnel: gre
tenants:
  acme:
    securityGroups: { closed: { in: [{ protocol: icmp }, { protocol: icmpv6 }] } }
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports:
          vm1: { address: [10.0.1.11/24, "fd00:1::11/64"], security: [closed] }
          vm2: { address: [10.0.1.12/24, "fd00:1::12/64"] }
