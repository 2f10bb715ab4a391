tunnel: vxlan
hosts:
  n1: { zones: {} }
  n2: { zones: {} }
  n3: { zones: {} }
tenants:
  acme:
    addressGroups:
      office: ["192.0.2.2/32", "192.0.2.4/32", "192.0.2.6/32", "192.0.2.8/32", "192.0.2.10/32"]
    securityGroups:
      web:
        in:
          - { protocol: [tcp], port: ["80"], addressGroup: [office] }
    pools:
      www:
        algorithm: round-robin
        members:
          - { address: "10.0.1.11" }
          - { address: "10.0.2.11" }
          - { address: "10.0.3.11" }
          - { address: "10.0.4.11" }
          - { address: "10.0.5.11" }
    bridges:
      b1:
        subnet: ["10.0.1.0/24"]
        ports:
          vm: { address: ["10.0.1.11/24"], security: [web] }
      b2:
        subnet: ["10.0.2.0/24"]
        ports:
          vm: { address: ["10.0.2.11/24"], security: [web] }
      b3:
        subnet: ["10.0.3.0/24"]
        ports:
          vm: { address: ["10.0.3.11/24"], security: [web] }
      b4:
        subnet: ["10.0.4.0/24"]
        ports:
          vm: { address: ["10.0.4.11/24"], security: [web] }
      b5:
        subnet: ["10.0.5.0/24"]
        ports:
          temporary: {}
          vm: { address: ["10.0.5.11/24"], security: [web] }
    routers:
      gw:
        links:
          - { bridge: b1, address: ["10.0.1.1/24"] }
          - { bridge: b2, address: ["10.0.2.1/24"] }
          - { bridge: b3, address: ["10.0.3.1/24"] }
          - { bridge: b4, address: ["10.0.4.1/24"] }
          - { bridge: b5, address: ["10.0.5.1/24"] }
