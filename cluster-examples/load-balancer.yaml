# Distributed load balancing: connections to a VIP are spread across a pool of servers. There is no proxy. Each packet
# goes directly from the ingress host to the server's host, and the server sees the client's address.
tunnel: vxlan

tenants:
  shop:
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports: [www1, www2, www3, admin]
      dns:
        subnet: 10.0.2.0/24
        ports: [ns1, ns2]
      # Simulates the external network.
      internet:
        ports: [client, visitor]
    pools:
      # Weighted round robin: www2 gets twice as many connections as www1. www3 is draining, so it gets no new
      # connections. Neither does a member that fails the HTTP health check.
      www:
        algorithm: round-robin
        healthCheck: { type: http, path: /, status: 200-399, delay: 1, timeout: 0.5 }
        members:
          - { address: 10.0.1.11, port: 8080 }
          - { address: 10.0.1.12, port: 8080, weight: 2 }
          - { address: 10.0.1.13, port: 8080, state: drain }
      www6:
        members: [{ address: "fd00:1::11", port: 8080 }]
      # Consistent hashing: every host picks the same server for a query, even if it has never seen the client.
      names:
        algorithm: maglev
        members: [10.0.2.21, 10.0.2.22]
      # Session persistence: a client stays with its server for five minutes after its last new connection.
      carts:
        algorithm: least-connections
        persistence: 300
        members: [{ address: 10.0.1.12, port: 9000 }]
      # An empty pool: connections are rejected immediately.
      soon:
        members: []
    routers:
      edge:
        links:
          - { bridge: web }
          - { bridge: dns }
          - { bridge: internet, address: [203.0.113.1/24, "2001:db8::1/64"] }
        vips:
          - { id: http, address: 203.0.113.10, port: [80, 8000-8009], pool: www }
          - { id: http6, address: "2001:db8::10", port: 80, pool: www6 }
          - { id: carts, address: 203.0.113.10, port: 9000, pool: carts }
          - { id: names, address: 203.0.113.53, protocol: udp, port: 53, pool: names }
          - { id: soon, address: 203.0.113.11, port: 80, pool: soon }
          - { id: soon-dns, address: 203.0.113.11, protocol: udp, port: 53, pool: soon }

lab:
  hosts: [h1, h2, h3]
  workloads:
    shop/web/www1: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    shop/web/www2: { host: h2, address: 10.0.1.12/24 }
    shop/web/www3: { host: h3, address: 10.0.1.13/24 }
    shop/web/admin: { host: h1, address: 10.0.1.99/24 }
    shop/dns/ns1: { host: h2, address: 10.0.2.21/24 }
    shop/dns/ns2: { host: h3, address: 10.0.2.22/24 }
    shop/internet/client: { host: h3, address: [203.0.113.99/24, "2001:db8::99/64"] }
    shop/internet/visitor: { host: h1, address: 203.0.113.98/24 }
  expect:
    - shop/internet/client reaches 203.0.113.10
    - shop/internet/client reaches 203.0.113.10 tcp 9000 at shop/web/www2 9000 as 203.0.113.99
    - shop/internet/client reaches 2001:db8::10 tcp 80 at shop/web/www1 8080 as 2001:db8::99
    # A client in the servers' subnet keeps its source address, and a server can reach itself through the VIP.
    - shop/web/admin reaches 203.0.113.10 tcp 9000 at shop/web/www2 9000 as 10.0.1.99
    - shop/web/www2 reaches 203.0.113.10 tcp 9000 at shop/web/www2 9000
    # The router rejects connections to a port that has no VIP, and to a VIP whose pool is empty.
    - shop/internet/client cannot reach 203.0.113.10 tcp 22 at shop/web/www1
    - shop/internet/client cannot reach 203.0.113.11 tcp 80 at shop/web/www1 8080
    # The servers are also reachable at their own addresses.
    - shop/internet/visitor reaches shop/web/www1 tcp 8080 as 203.0.113.98
    - shop/web/www1 reaches shop/dns/ns1 udp 53 as 10.0.1.11
