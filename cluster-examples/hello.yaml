# The smallest cluster: one bridge, two hosts, one workload on each.
#   selvage lab up cluster-examples/hello.yaml

tenants:
  acme:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports: [vm1, vm2]

lab:                              # only `selvage lab` reads this part
  hosts: [h1, h2]
  workloads:                      # the workloads attached to the ports
    acme/web/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
  expect:
    - acme/web/vm1 reaches acme/web/vm2
    - acme/web/vm2 reaches acme/web/vm1 tcp 80
    - acme/web/vm1 reaches acme/web/vm2 udp 53
    - acme/web/vm1 cannot reach 10.0.1.99
