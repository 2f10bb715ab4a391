# IGMP and MLD snooping: multicast reaches only the workloads that have joined the group.
#
# The bridge learns group memberships from IGMP and MLD reports and replicates them to all hosts. The ingress host sends
# one copy of a packet to each host that has listeners. Link-local groups, such as those for neighbor discovery, are
# flooded to all ports.
tunnel: vxlan
tenants:
  studio:
    bridges:
      stage:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        multicast: true
        ports: [camera, screen, recorder, office]
      hall:
        subnet: 10.0.2.0/24
        # Flood groups that have no listeners, as a simple switch does, and leave queries to an external querier.
        multicast: { querier: false, unknown: flood }
        ports: [speaker, stand]
lab:
  hosts: [h1, h2, h3]
  workloads:
    studio/stage/camera: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    studio/stage/screen: { host: h2, address: [10.0.1.12/24, "fd00:1::12/64"] }
    studio/stage/recorder: { host: h3, address: [10.0.1.13/24, "fd00:1::13/64"] }
    studio/stage/office: { host: h1, address: [10.0.1.14/24, "fd00:1::14/64"] }
    studio/hall/speaker: { host: h1, address: 10.0.2.11/24 }
    studio/hall/stand: { host: h2, address: 10.0.2.12/24 }
  expect:
    - studio/stage/camera reaches 239.1.1.1 udp 5004 at studio/stage/screen
    - studio/stage/camera reaches 239.1.1.1 udp 5004 at studio/stage/recorder
    - studio/stage/camera reaches ff15::1 udp 5004 at studio/stage/office
    - studio/stage/screen reaches ff15::2 udp 5004 at studio/stage/recorder
    - studio/stage/camera reaches 224.0.0.251 udp 5353 at studio/stage/recorder
    - studio/hall/speaker reaches 239.1.1.1 udp 5004 at studio/hall/stand
    # Multicast groups are separate on each bridge.
    - studio/hall/speaker cannot reach 239.1.1.1 udp 5004 at studio/stage/screen
