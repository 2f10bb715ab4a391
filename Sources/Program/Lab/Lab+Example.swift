// SPDX-License-Identifier: Apache-2.0

extension Lab {
    /// The manifest of `selvage lab up` without a file.
    static let example = """
        tenants:
          acme:
            securityGroups:
              database: { in: [{ protocol: tcp, port: 5432, network: 10.0.1.0/24 }] }
            bridges:
              web: { subnet: 10.0.1.0/24, ports: [vm1, vm2] }
              db: { subnet: 10.0.2.0/24, ports: { sql: { security: database } } }
            routers:
              gw: { links: [{ bridge: web }, { bridge: db }] }
        lab:
          hosts: [h1, h2, h3]
          workloads:
            acme/web/vm1: { host: h1, address: 10.0.1.11/24 }
            acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
            acme/db/sql: { host: h3, address: 10.0.2.21/24 }
          expect:
            - acme/web/vm1 reaches acme/web/vm2
            - acme/web/vm1 reaches acme/db/sql tcp 5432
            - acme/web/vm1 cannot reach acme/db/sql tcp 22

        """
}
