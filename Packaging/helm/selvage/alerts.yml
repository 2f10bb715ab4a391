# Alert rules for Prometheus: list this file under rule_files. The scrape job must be called selvage.
groups:
  - name: selvage
    rules:
      - alert: SelvageNodeDown
        expr: up{job="selvage"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "The node is not responding: systemctl status selvage" }
      - alert: SelvageNoLeader
        expr: selvage_raft_leaderless_seconds > 10
        labels: { severity: critical }
        annotations: { summary: "The node has no leader: selvage cluster status" }
      - alert: SelvageAlarm
        expr: selvage_alarms > 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "The node has an alarm: selvage status" }
      - alert: SelvageTunnelDown
        expr: selvage_tunnel_up == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "A tunnel to another host is down: selvage tunnels" }
      - alert: SelvageBGPSessionDown
        expr: selvage_bgp_session_up == 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "A BGP session is down: selvage bgp status" }
      - alert: SelvagePoolMemberDown
        expr: min without (instance) (selvage_pool_member_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "A pool member is failing its health checks: selvage member POOL" }
      - alert: SelvageUplinkStepsBack
        expr: selvage_problems{kind="withdrawn"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "An uplink has withdrawn its routes, or advertises them only as a last resort: selvage bgp status" }
      - alert: SelvagePoolEmpty
        expr: selvage_problems{kind="pool"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "A VIP has no available pool member: selvage member" }
      - alert: SelvageHostsApart
        expr: selvage_problems{kind=~"tunnels|segment"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Packets between hosts are lost: selvage status" }
      - alert: SelvageReserveGone
        expr: selvage_problems{kind="reserve"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "A voter is down or cannot write to its storage: selvage cluster list" }
      - alert: SelvageErrors
        expr: increase(selvage_errors_total[15m]) > 0
        labels: { severity: warning }
        annotations: { summary: "Operations failed on this host: journalctl -u selvage" }
      - alert: SelvageStateTableFull
        expr: increase(selvage_state_refused_total[5m]) > 0
        labels: { severity: critical }
        annotations: { summary: "A connection state table is full: selvage state" }
      - alert: SelvageTenantLimitReached
        expr: increase(selvage_tenant_refused_total[5m]) > 0
        labels: { severity: warning }
        annotations: { summary: "A tenant has reached its connection quota: selvage state" }
      - alert: SelvageTranslationPortsShort
        expr: rate(selvage_translation_ports_missed_total[5m]) > 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "SNAT is running out of source ports: add addresses to the NAT rule" }
      - alert: SelvagePortLosesPackets
        expr: rate(selvage_port_lost_packets_total[5m]) > 10
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "A port is losing packets: selvage datapath" }
