# A bridge that reaches into an office: two hosts have a cable to the same switch there, VLAN 100 of which is the bridge's network.
# The two ports are one segment: the one that works and has the higher preference carries, the other one stands by. When its cable,
# host or tunnels die the other takes over within 0.8 s, and tells the switch.
#
#   selvage lab exec printer -- ping 10.0.1.11
#   selvage lab exec h1 -- ip link set lan0 down      the first cable is cut
#   selvage trace acme/office/vm1 'icmp to 10.0.1.50'
tenants:
  acme:
    bridges:
      office: { subnet: 10.0.1.0/24, ports: { vm1: {}, vm2: {}, vm3: {} } }
      # What has tags is a bridge of its own; it is linked to the networks that its VLANs are.
      floor:
        ports:
          wall1: { host: h1, interface: lan0, trunk: [100], native: none, segment: wall, preference: 200 }
          wall2: { host: h2, interface: lan0, trunk: [100], native: none, segment: wall }
        links: [{ bridge: office, vlan: 100 }]
      # Without tags it takes no bridge of its own.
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
  machines:
    acme/office/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/office/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/office/vm3: { host: h3, address: 10.0.1.13/24 }
    acme/desk/vm4: { host: h1, address: 10.0.2.11/24 }
  # Switches that are not ours, and who is at them.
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
