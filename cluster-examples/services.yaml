# Service chaining: steer a server's traffic through an inline third-party firewall.
#
# `firewall` can be any workload that forwards frames between two interfaces: a Linux bridge with nftables, Suricata in
# inline mode, or a vendor's appliance in transparent mode. In this lab it is a `wire`, a namespace whose two interfaces
# are bridged. Add rules with `selvage lab exec shop/firewall/inside -- nft ...`, and watch the traffic with tcpdump.
#
# Traffic from www1 enters the firewall through the workload-side port (`inside`) and returns through the network-side
# port (`outside`). Traffic to www1 takes the reverse path. It is tagged with VLAN 10 so that the firewall can
# distinguish it from www2's. For www2, only HTTP goes through the firewall, which is bypassed while it is down (`fail:
# open`).
tunnel: vxlan
tenants:
  shop:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          www1:
            serviceChain:
              - { through: [firewall/inside, firewall/outside], vlan: 10 }
          www2:
            serviceChain:
              - through: [firewall/inside, firewall/outside]
                vlan: 20
                fail: open
                match:
                  - { protocol: tcp, destinationPort: 80 }
                  - { protocol: tcp, sourcePort: 80 }
      clients: { subnet: 10.0.2.0/24, ports: [laptop] }
      firewall: { ports: [inside, outside] }
    routers:
      gw: { links: [{ bridge: web }, { bridge: clients }] }
lab:
  hosts: [h1, h2, h3]
  workloads:
    shop/web/www1: { host: h1, address: 10.0.1.11/24 }
    shop/web/www2: { host: h2, address: 10.0.1.12/24 }
    shop/clients/laptop: { host: h2, address: 10.0.2.21/24 }
    shop/firewall/inside: { host: h3, wire: firewall/outside }
  expect:
    - shop/clients/laptop reaches shop/web/www1 tcp 80
    - shop/clients/laptop reaches shop/web/www1
    - shop/web/www1 reaches shop/web/www2 tcp 80
    - shop/web/www2 reaches shop/web/www1 udp 53
    - shop/web/www1 reaches shop/clients/laptop
