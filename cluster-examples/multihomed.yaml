# BGP multihoming: two hosts each have uplinks to two upstream routers, which see them as one router in one AS.
# If an uplink fails, traffic moves to the remaining uplinks.
#   selvage lab up cluster-examples/multihomed.yaml
#   selvage lab check
#   selvage bgp status
# Requires the Debian packages bird2 (for the uplinks), and frr and gobgpd (for the upstream routers).
tunnel: vxlan

tenants:
  provider:
    routers:
      edge:
        bgp:
          as: 65001
          announce: [203.0.113.0/24, "2001:db8:1::/48"]
        ports:
          h1-isp1:
            host: h1
            interface: isp1
            address: [100.64.1.2/30, "2001:db8:64:1::2/64"]
            peers:
              - { address: 100.64.1.1, as: 65100, bfd: [75, 3], password: s3cret-1 }
          h1-isp2:
            host: h1
            interface: isp2
            address: 100.64.1.6/30
            # This peer has no BFD, so a 3-second hold time detects failures. Graceful restart is off so that the peer
            # switches to the other uplink instead of waiting for the BGP daemon to restart.
            peers: [{ address: 100.64.1.5, as: 65200, hold: 3, gracefulRestart: false }]
          h2-isp1:
            host: h2
            interface: isp1
            address: 100.64.2.2/30
            peers: [{ address: 100.64.2.1, as: 65100, bfd: [75, 3] }]
          h2-isp2:
            host: h2
            interface: isp2
            address: 100.64.2.6/30
            peers: [{ address: 100.64.2.5, as: 65200, hold: 3, gracefulRestart: false }]
        routes:
          - { to: 203.0.113.0/24, via: 100.64.0.2 }
  acme:
    bridges:
      web: { subnet: 10.0.1.0/24, ports: [www1, www2] }
    routers:
      gw:
        links:
          - { bridge: web }
          - { router: provider/edge, address: 100.64.0.2/30, peer: 100.64.0.1/30 }
        routes:
          - { to: default, via: 100.64.0.1 }
        nat:
          - { source: 10.0.1.0/24, outPort: gw/provider-edge, action: snat 203.0.113.5 }
        floating:
          203.0.113.20: { target: 10.0.1.12, port: provider-edge }
        vips:
          - { address: 203.0.113.80, port: 80, pool: www }
    pools:
      www: { members: [{ address: 10.0.1.11, port: 8080 }, { address: 10.0.1.12, port: 8080 }] }

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/www1: { host: h2, address: 10.0.1.11/24 }
    acme/web/www2: { host: h3, address: 10.0.1.12/24 }
  outside:
    address: 198.51.100.10/24
    routers:
      isp1:
        daemon: frr
        as: 65100
        links: { provider/edge/h1-isp1: 100.64.1.1/30, provider/edge/h2-isp1: 100.64.2.1/30 }
      isp2:
        daemon: gobgp
        as: 65200
        links: { provider/edge/h1-isp2: 100.64.1.5/30, provider/edge/h2-isp2: 100.64.2.5/30 }
  expect:
    - acme/web/www1 reaches 198.51.100.10
    - acme/web/www2 reaches 198.51.100.10
    - acme/web/www1 reaches 198.51.100.10 tcp 80 at outside as 203.0.113.5
    - acme/web/www2 reaches 198.51.100.10 tcp 80 at outside as 203.0.113.20
    - outside reaches 203.0.113.20
    - outside reaches 203.0.113.20 tcp 22 at acme/web/www2
    - outside reaches 203.0.113.80 tcp 80 at acme/web/www1 8080
