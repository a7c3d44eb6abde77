# No alert fires for a healthy node, and every alert fires for a node with every fault.
rule_files: [../../deploy/monitoring/alerts.yml]
tests:
  - name: healthy
    interval: 1m
    input_series:
      - { series: 'up{instance="a",job="replicad"}', values: 1x70 }
      - { series: 'replicad_node_state{instance="a",state="up"}', values: 1x70 }
      - { series: 'replicad_node_state{instance="a",state="failed"}', values: 0x70 }
      - { series: 'replicad_peer_reachable{instance="a",peer="2"}', values: 1x68 0 0 }
      - { series: 'replicad_requests_total{instance="a",command="get",outcome="ok"}', values: 0+100x70 }
      - { series: 'replicad_requests_total{instance="a",command="get",outcome="wrongtype"}', values: 0+50x70 }
      - { series: 'replicad_requests_total{instance="a",command="set",outcome="deadline"}', values: 0x70 }
      - { series: 'replicad_lacks_events{instance="a",peer="2"}', values: 0x65 5000x4 }
      - { series: 'replicad_peer_dropped_length_total{instance="a",peer="2"}', values: 3x70 }
      - { series: 'replicad_storage_free_bytes{instance="a"}', values: 5000000000x70 }
      - { series: 'replicad_storage_writes_refused{instance="a"}', values: 0x70 }
      - { series: 'replicad_storage_stalled{instance="a"}', values: 0x69 1 }
      - { series: 'replicad_memory_resident_bytes{instance="a"}', values: 95x70 }
      - { series: 'replicad_memory_limit_bytes{instance="a"}', values: 0x70 }
      - { series: 'replicad_storage_quarantined_stores{instance="a"}', values: 0x70 }
      - { series: 'replicad_protocol_audits_failed_total{instance="a",space="types"}', values: 0x70 }
      - { series: 'replicad_protocol_incarnations_total{instance="a",space="types"}', values: 0+1x70 }
      - { series: 'replicad_uptime_seconds{instance="a"}', values: 0+60x70 }
      - { series: 'replicad_layout_version{instance="a"}', values: 0+1x70 }
      - { series: 'replicad_protocol_refused_by_clock_total{instance="a",space="strings"}', values: 0x70 }
      - { series: 'replicad_tombstones{instance="a",space="types"}', values: 5000x70 }
      - { series: 'replicad_protocol_tombstones_purged_total{instance="a",space="types"}', values: 0+9x70 }
      - { series: 'replicad_layout_progress_percent{instance="a"}', values: 0+1x70 }
      - { series: 'replicad_certificate_expiry_seconds{instance="a",setting="tls.peers.cert"}', values: 9000000x70 }
    promql_expr_test:
      - expr: count(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 70m
        exp_samples: []
  - name: faulty
    interval: 1m
    input_series:
      - { series: 'up{instance="a",job="replicad"}', values: 0x70 }
      - { series: 'replicad_node_state{instance="a",state="up"}', values: 0x70 }
      - { series: 'replicad_node_state{instance="a",state="failed"}', values: 1x70 }
      - { series: 'replicad_peer_reachable{instance="a",peer="2"}', values: 0x70 }
      - { series: 'replicad_requests_total{instance="a",command="get",outcome="ok"}', values: 0+100x70 }
      - { series: 'replicad_requests_total{instance="a",command="set",outcome="deadline"}', values: 0+5x70 }
      - { series: 'replicad_lacks_events{instance="a",peer="2"}', values: 5000x70 }
      - { series: 'replicad_peer_dropped_length_total{instance="a",peer="2"}', values: 0+1x70 }
      - { series: 'replicad_storage_free_bytes{instance="a"}', values: 500000000x70 }
      - { series: 'replicad_storage_writes_refused{instance="a"}', values: 1x70 }
      - { series: 'replicad_storage_stalled{instance="a"}', values: 1x70 }
      - { series: 'replicad_memory_resident_bytes{instance="a"}', values: 95x70 }
      - { series: 'replicad_memory_limit_bytes{instance="a"}', values: 100x70 }
      - { series: 'replicad_storage_quarantined_stores{instance="a"}', values: 1x70 }
      - { series: 'replicad_protocol_audits_failed_total{instance="a",space="types"}', values: 0+1x70 }
      - { series: 'replicad_protocol_incarnations_total{instance="a",space="types"}', values: 0+1x70 }
      - { series: 'replicad_uptime_seconds{instance="a"}', values: 0+60x70 }
      - { series: 'replicad_layout_version{instance="a"}', values: 3x70 }
      - { series: 'replicad_protocol_refused_by_clock_total{instance="a",space="strings"}', values: 0+1x70 }
      - { series: 'replicad_tombstones{instance="a",space="types"}', values: 5000x70 }
      - { series: 'replicad_protocol_tombstones_purged_total{instance="a",space="types"}', values: 0x70 }
      - { series: 'replicad_layout_progress_percent{instance="a"}', values: 40x70 }
      - { series: 'replicad_certificate_expiry_seconds{instance="a",setting="tls.peers.cert"}', values: 90000x70 }
    promql_expr_test:
      - expr: count(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 70m
        exp_samples: [{ labels: "{}", value: 18 }]
