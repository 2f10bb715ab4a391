# QoS: rate limits, a bandwidth guarantee and DSCP marking. Try:
#   selvage lab exec acme/office/backup -- iperf3 -s &
#   selvage lab exec acme/office/phone -- iperf3 -c 10.0.1.12 -u -b 100M
tunnel: vxlan
# The bandwidth of the host's underlay interface, from which guarantees are allocated.
hosts:
  h1: { rate: 1G }

tenants:
  acme:
    bridges:
      office:
        ports:
          # Rates are in bits per second, including the Ethernet header. The phone's packets are marked Expedited
          # Forwarding, also in the tunnel header, and get 2 Mbit/s however much the desk sends to other hosts.
          phone: { address: 10.0.1.11/24, qos: { egress: 2M, ingress: 2M, guarantee: 2M, dscp: 46 } }
          # A large burst size helps TCP get close to the rate limit.
          backup: { address: 10.0.1.12/24, qos: { egress: 50M, egressBurst: 4M, dscp: 8 } }
          desk: { address: 10.0.1.13/24 }

lab:
  hosts: [h1, h2]
  workloads:
    acme/office/phone: { host: h1, address: 10.0.1.11/24 }
    acme/office/backup: { host: h2, address: 10.0.1.12/24 }
    acme/office/desk: { host: h1, address: 10.0.1.13/24 }
  expect:
    - acme/office/phone reaches 10.0.1.12
    - acme/office/backup reaches 10.0.1.13
    - acme/office/desk reaches 10.0.1.11
