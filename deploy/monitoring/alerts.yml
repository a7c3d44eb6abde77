# Prometheus alert rules for replicad. ReplicadDown expects the scrape job to be called replicad.
# Each runbook is a section of the documentation.
groups:
  - name: replicad
    rules:
      - alert: ReplicadDown
        expr: up{job="replicad"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: operations.md#a-node-is-lost
      - alert: ReplicadNotServing
        expr: replicad_node_state{state="up"} == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has failed, is catching up, or has no cluster. Its status page gives the cause."
          runbook: operations.md#a-quorum-is-lost
      - alert: ReplicadPeerUnreachable
        expr: replicad_peer_reachable == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.peer }}."
          runbook: operations.md#a-node-is-lost
      - alert: ReplicadRequestsFailing
        expr: >-
          sum without (command, outcome) (rate(replicad_requests_total{outcome=~"uncertain|noreplicas|deadline|tryagain|storagefailed|noroom|oom|clockahead"}[5m]))
          / sum without (command, outcome) (rate(replicad_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than 1 % of the requests to {{ $labels.instance }} fail."
          runbook: operations.md#a-node-is-slow
      - alert: ReplicadLagging
        expr: replicad_lacks_events > 1000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks writes that node {{ $labels.peer }} has."
          runbook: operations.md#a-node-never-catches-up
      - alert: ReplicadKeyTooLargeToReplicate
        expr: increase(replicad_peer_dropped_length_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a key that does not fit in a message to node {{ $labels.peer }}."
          runbook: operations.md#a-node-never-catches-up
      - alert: ReplicadDiskFilling
        expr: replicad_storage_free_bytes < 1024 * 1024 * 1024
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB of free disk space."
          runbook: operations.md#the-disk-is-full
      - alert: ReplicadDiskFull
        expr: replicad_storage_writes_refused == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its disk is nearly full."
          runbook: operations.md#the-disk-is-full
      - alert: ReplicadDiskStalled
        expr: replicad_storage_stalled == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The requests to {{ $labels.instance }} time out because its disk does not respond."
          runbook: operations.md#the-disk-does-not-respond
      - alert: ReplicadMemoryFilling
        expr: replicad_memory_resident_bytes > 0.9 * (replicad_memory_limit_bytes > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 90 % of limits.max_memory_bytes."
          runbook: operations.md#memory-is-full
      - alert: ReplicadStorageFailed
        expr: replicad_node_state{state="failed"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has failed, and needs a restart."
          runbook: operations.md#a-store-is-corrupt
      - alert: ReplicadStoreQuarantined
        expr: replicad_storage_quarantined_stores > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has quarantined a corrupt store."
          runbook: operations.md#a-store-is-corrupt
      - alert: ReplicadReplicasDiverged
        expr: increase(replicad_protocol_audits_failed_total[30m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} and a peer have seen the same writes, but hold different data."
          runbook: operations.md#replicas-have-diverged
      - alert: ReplicadIncarnationChanged
        expr: >-
          increase(replicad_protocol_incarnations_total[15m]) > 0
          and ignoring (space) replicad_uptime_seconds > 3600
          unless ignoring (space) changes(replicad_layout_version[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has discarded data or changed its replica ID without a restart. Check its log."
          runbook: operations.md#replicas-have-diverged
      - alert: ReplicadClockAhead
        expr: increase(replicad_protocol_refused_by_clock_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its clock is ahead."
          runbook: operations.md#a-clock-is-wrong
      - alert: ReplicadTombstonesNotPurged
        expr: >-
          min_over_time(replicad_tombstones[1d]) > 1000
          and increase(replicad_protocol_tombstones_purged_total[1d]) == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has purged no tombstones for a day. A node may be offline, or the store needs a horizon."
          runbook: operations.md#a-node-is-lost
      - alert: ReplicadLayoutChangeStalled
        expr: replicad_layout_progress_percent < 100 and changes(replicad_layout_progress_percent[30m]) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A layout change makes no progress. `replicad layout status` names the node that it waits for."
          runbook: operations.md#a-node-is-lost
      - alert: ReplicadCertificateExpiring
        expr: replicad_certificate_expiry_seconds - time() < 30 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "The certificate in {{ $labels.setting }} of {{ $labels.instance }} expires within 30 days."
          runbook: operations.md#renew-certificates
