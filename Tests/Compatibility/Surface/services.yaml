# VIP objects, a Kubernetes cluster, and the fields that came with them. Applied last, because `outside: hosts` changes what the
# lab's hosts report.
tenants:
  home:
    protected: true
    kubernetes:
      kubeconfig: /etc/selvage/home.conf
      bridge: web
      hosts: [far]
      serviceNetworks: [10.96.0.0/16]
      hostPorts: [30000-32767]
      externalAddresses: [203.0.113.64/28]
      loadBalancerAddresses: [192.0.2.100-192.0.2.110]
      retired: true
    securityGroups: { closed: {} }
    chains: { near: [{ sender: same-host, action: accept }] }
    pools:
      www: { locality: prefer, members: [web/vm, { alias: db, port: 80 }, { group: closed }] }
      local: { locality: require, members: [{ address: 10.2.1.11, host: far, leaving: true }] }
    vips:
      public:
        router: gw
        address: 192.0.2.100
        port: 443
        pool: local
        clients: [198.51.100.0/24]
        publish: true
        hosts: [far]
        externalPool: local
        announce: true
        healthPort: 30443
    bridges:
      guests: { description: VMs, hostBridge: vmbr10, guestRetention: 60, security: closed }
      web:
        subnet: 10.2.1.0/24
        ports:
          vm: { address: 10.2.1.11/24, host: far, interface: tap9, security: [closed], egress: near, aliases: [db], labels: { default: web } }
    routers:
      gw:
        links: [{ bridge: web }]
        near: true
        outside: hosts
        hostBgp: { as: 65001, peers: [{ address: 192.0.2.254, as: 65000 }] }
        publish: [{ port: 2200, to: web/vm, target: 22, hosts: [far] }]
