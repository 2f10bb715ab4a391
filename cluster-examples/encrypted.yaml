# Three hosts whose tunnels are encrypted. See docs/how-to/encryption.md.
#   selvage lab up cluster-examples/encrypted.yaml
#   selvage tunnels

encrypt: true

tenants:
  acme:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports: [vm1, vm2, vm3]

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/web/vm3: { host: h3, address: 10.0.1.13/24 }
  expect:
    - acme/web/vm1 reaches acme/web/vm2
    - acme/web/vm2 reaches acme/web/vm3 tcp 80
    - acme/web/vm3 reaches acme/web/vm1 udp 53
