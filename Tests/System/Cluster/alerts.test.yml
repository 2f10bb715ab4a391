# For promtool: all is well for five minutes, then everything fails.
rule_files: [../../../cluster-examples/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="selvage"}', values: 1x5 0x20 }
      - { series: 'selvage_raft_leaderless_seconds', values: 0x5 60+60x20 }
      - { series: 'selvage_alarms', values: 0x5 1x20 }
      - { series: 'selvage_problems{kind="withdrawn"}', values: 0x5 1x20 }
      - { series: 'selvage_problems{kind="pool"}', values: 0x5 1x20 }
      - { series: 'selvage_problems{kind="tunnels"}', values: 0x5 1x20 }
      - { series: 'selvage_problems{kind="reserve"}', values: 0x5 1x20 }
      - { series: 'selvage_errors_total', values: 7x5 8+5x20 }
      - { series: 'selvage_tunnel_up', values: 1x5 0x20 }
      - { series: 'selvage_bgp_session_up', values: 1x5 0x20 }
      - { series: 'selvage_pool_member_up', values: 1x5 0x20 }
      - { series: 'selvage_state_refused_total', values: 7x5 8+5x20 }
      - { series: 'selvage_tenant_refused_total', values: 7x5 8+5x20 }
      - { series: 'selvage_translation_ports_missed_total', values: 0+1x5 600+600x20 }
      - { series: 'selvage_port_lost_packets_total', values: 0+1x5 6000+6000x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 5m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="SelvageNodeDown"}', value: 1 }
          - { labels: '{alertname="SelvageNoLeader"}', value: 1 }
          - { labels: '{alertname="SelvageAlarm"}', value: 1 }
          - { labels: '{alertname="SelvageTunnelDown"}', value: 1 }
          - { labels: '{alertname="SelvageBGPSessionDown"}', value: 1 }
          - { labels: '{alertname="SelvagePoolMemberDown"}', value: 1 }
          - { labels: '{alertname="SelvageUplinkStepsBack"}', value: 1 }
          - { labels: '{alertname="SelvagePoolEmpty"}', value: 1 }
          - { labels: '{alertname="SelvageHostsApart"}', value: 1 }
          - { labels: '{alertname="SelvageReserveGone"}', value: 1 }
          - { labels: '{alertname="SelvageErrors"}', value: 1 }
          - { labels: '{alertname="SelvageStateTableFull"}', value: 1 }
          - { labels: '{alertname="SelvageTenantLimitReached"}', value: 1 }
          - { labels: '{alertname="SelvageTranslationPortsShort"}', value: 1 }
          - { labels: '{alertname="SelvagePortLosesPackets"}', value: 1 }
