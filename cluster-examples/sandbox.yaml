# A sandbox that reaches a package mirror, by its DNS name, and nothing else. A lab has no Internet access, so the tenant
# `world` plays the Internet, and docs/how-to/egress.md starts a DNS server for it on h1, at 192.0.2.1.
#   selvage lab up cluster-examples/sandbox.yaml

tenants:
  acme:
    securityGroups:
      sandbox:
        out:
          - { id: packages, protocol: tcp, port: [80, 443], domains: "*.mirror.example" }
    bridges:
      ci:
        subnet: 10.0.1.0/24
        dns: { forward: 192.0.2.1 }
        ports:
          job1: { security: sandbox }
          job2: { security: sandbox }
          build: {}                # unrestricted
    routers:
      gw:
        links:
          - { bridge: ci }
          - { router: world/isp, address: 100.64.0.2/30, peer: 100.64.0.1/30 }
        routes: [{ to: default, via: 100.64.0.1 }]

  world:
    bridges:
      sites: { subnet: 203.0.113.0/24, ports: [mirror, other] }
    routers:
      isp:
        links: [{ bridge: sites }]
        routes: [{ to: 10.0.1.0/24, via: 100.64.0.2 }]

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/ci/job1: { host: h1, address: 10.0.1.11/24 }
    acme/ci/job2: { host: h2, address: 10.0.1.12/24 }
    acme/ci/build: { host: h3, address: 10.0.1.13/24 }
    world/sites/mirror: { host: h2, address: 203.0.113.10/24 }
    world/sites/other: { host: h3, address: 203.0.113.20/24 }
  expect:
    - acme/ci/build reaches world/sites/mirror tcp 80
    - acme/ci/build reaches world/sites/other tcp 80
    - acme/ci/job1 cannot reach world/sites/mirror tcp 22
    - acme/ci/job2 cannot reach acme/ci/build
