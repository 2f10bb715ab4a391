# A VLAN-aware bridge: a firewall VM on a trunk port, offices in separate VLANs, and a router between two VLANs.
#   selvage lab up cluster-examples/vlan-trunk.yaml

tunnel: gre

tenants:
  campus:
    bridges:
      floor:
        ports:
          firewall: { trunk: [10, 20] }       # two tagged VLANs; untagged frames form a separate network
          sales: { vlan: 10 }                 # access port in VLAN 10, untagged on the wire
          sales2: { vlan: 10 }
          lab: { vlan: 20 }
          guest: {}                           # the untagged network
        links:
          - { bridge: annex, vlan: 20 }       # extends VLAN 20 to a bridge without VLANs
      annex:
        ports: [bench]
    routers:
      core:
        links:
          - { bridge: floor, vlan: 10, address: 10.10.0.1/24 }
          - { bridge: annex, address: 10.20.0.1/24 }

lab:
  hosts: [h1, h2, h3]
  workloads:
    campus/floor/firewall:
      host: h1
      address: 10.99.0.2/24
      vlans: { 10: 10.10.0.2/24, 20: 10.20.0.2/24 }
    campus/floor/sales: { host: h2, address: 10.10.0.11/24 }
    campus/floor/sales2: { host: h3, address: 10.10.0.12/24 }
    campus/floor/lab: { host: h3, address: 10.20.0.21/24 }
    campus/floor/guest: { host: h2, address: 10.99.0.3/24 }
    campus/annex/bench: { host: h1, address: 10.20.0.22/24 }
  expect:
    - campus/floor/sales reaches campus/floor/sales2          # one VLAN, two hosts
    - campus/floor/sales reaches 10.10.0.2                    # the firewall's interface in VLAN 10
    - campus/floor/lab reaches 10.20.0.2                      # and in VLAN 20
    - campus/floor/firewall reaches campus/floor/sales
    - campus/floor/firewall reaches campus/annex/bench        # through the linked bridge
    - campus/floor/guest reaches campus/floor/firewall        # untagged
    - campus/floor/lab reaches campus/annex/bench
    - campus/floor/sales reaches 10.10.0.1                    # the router's interface
    - campus/floor/sales reaches campus/annex/bench           # VLAN 10 to VLAN 20, through the router
    - campus/floor/guest cannot reach campus/floor/sales      # another VLAN
    - campus/floor/guest cannot reach 10.20.0.2
