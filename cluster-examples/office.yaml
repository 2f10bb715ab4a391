# A redundant L2 gateway: two hosts connect to the same office switch and extend a bridge to its VLAN 100. The two ports
# form one Ethernet segment. The working port with the higher preference is active, and the other is on standby. If the
# active port's link, host or tunnels fail, the standby takes over within 0.8 s and updates the switch's MAC table.
#
#   selvage lab exec printer -- ping 10.0.1.11
#   selvage lab exec h1 -- ip link set lan0 down      fail the active link
#   selvage trace acme/office/vm1 'icmp to 10.0.1.50'
tenants:
  acme:
    bridges:
      office: { subnet: 10.0.1.0/24, ports: { vm1: {}, vm2: {}, vm3: {} } }
      # Trunk ports go on a separate bridge, which links each VLAN to the bridge for that network.
      floor:
        ports:
          wall1: { host: h1, interface: lan0, trunk: [100], native: none, segment: wall, preference: 200 }
          wall2: { host: h2, interface: lan0, trunk: [100], native: none, segment: wall }
        links: [{ bridge: office, vlan: 100 }]
      # Untagged gateway ports need no separate bridge.
      desk:
        subnet: 10.0.2.0/24
        ports:
          vm4: {}
          cable1: { host: h2, interface: lan1, segment: cable }
          cable2: { host: h3, interface: lan1, segment: cable }
    routers:
      edge: { links: [{ bridge: office }, { bridge: desk }] }
lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/office/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/office/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/office/vm3: { host: h3, address: 10.0.1.13/24 }
    acme/desk/vm4: { host: h1, address: 10.0.2.11/24 }
  # Simulated physical switches and the devices attached to them.
  lans:
    floor:
      ports: [acme/floor/wall1, acme/floor/wall2]
      stations: { printer: { vlans: { 100: 10.0.1.50/24 } } }
    desk:
      ports: [acme/desk/cable1, acme/desk/cable2]
      stations: { scanner: { address: 10.0.2.50/24 } }
  expect:
    - acme/office/vm1 reaches 10.0.1.50
    - acme/office/vm2 reaches 10.0.1.50
    - acme/office/vm3 reaches 10.0.1.50
    - acme/desk/vm4 reaches scanner
    - scanner reaches acme/desk/vm4
    - scanner reaches acme/office/vm3
    - acme/office/vm2 reaches scanner
