# Alerts for Roamcast stations. docs/reference/metrics.md describes the metrics.
groups:
  - name: roamcast
    rules:
      - alert: RoamcastStationDown
        expr: up{job="roamcast"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Check the service and its last log line."

      - alert: RoamcastStationNotReady
        expr: roamcast_not_ready{reason!~"joining|retiring"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} accepts no messages ({{ $labels.reason }}). Run mss-station health."

      # This also covers a station whose reason keeps changing, and a join or retirement that does not end.
      - alert: RoamcastStationOftenNotReady
        expr: avg_over_time(roamcast_ready[30m]) < 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has accepted no messages for most of the last half hour."

      - alert: RoamcastStationRestarting
        expr: changes(process_start_time_seconds{job="roamcast"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarts repeatedly. Check its log and its memory limit."

      - alert: RoamcastPeerDown
        expr: roamcast_peer_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to {{ $labels.peer }}. The backlog grows until it returns."

      - alert: RoamcastOneCopy
        expr: roamcast_problems{kind="one_copy"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the only copy of confirmed messages. Bring its peer back, or free its disk."

      - alert: RoamcastMessagesHeldBack
        expr: min_over_time(roamcast_peer_waiting_entries[5m]) > 0 and delta(roamcast_peer_waiting_entries[5m]) >= 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ $labels.peer }} wait at {{ $labels.instance }} for those of another station."

      - alert: RoamcastProblem
        expr: roamcast_problems{kind!~"peer_down|one_copy"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}. Run mss-station health."

      # The time for which a host was absent does not count, so a phone that wakes up to its backlog is no cause.
      - alert: RoamcastMessagesUnacknowledged
        expr: roamcast_oldest_unacknowledged_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A host at {{ $labels.instance }} is attached, but has left a message unacknowledged for 10 minutes."

      # Sleeping hosts do count here. Set the limit above your fleet's longest usual absence, and below away-max.
      # Every station reports this age for the whole group.
      - alert: RoamcastMessagesWaitingForDays
        expr: max by (job) (roamcast_oldest_waiting_seconds) > 4 * 86400
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "A message has waited for a host for over four days. Run mss-station hosts waiting."

      # The second condition keeps one phone on a bad link from deciding the quantile of a quiet night.
      - alert: RoamcastDeliverySlow
        expr: >-
          histogram_quantile(0.9, rate(roamcast_delivery_latency_seconds_bucket{messages="fresh"}[10m])) > 5
          and increase(roamcast_delivery_latency_seconds_count{messages="fresh"}[10m]) >= 50
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over a tenth of the acknowledgements at {{ $labels.instance }} come more than 5 s after the message."

      # Senders must wait once about a tenth of the disk is free.
      - alert: RoamcastDiskFilling
        expr: roamcast_disk_free_bytes / roamcast_disk_size_bytes < 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Less than a fifth of the disk of {{ $labels.instance }} is free."

      - alert: RoamcastBacklogWillFillDisk
        expr: deriv(roamcast_backlog_bytes[1h]) * 6 * 3600 > roamcast_disk_free_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At its present growth, the backlog fills the disk of {{ $labels.instance }} within six hours."

      - alert: RoamcastCommitsSlow
        expr: histogram_quantile(0.99, rate(roamcast_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits at {{ $labels.instance }} take more than 250 ms. Check the disk."

      - alert: RoamcastCommitsFailing
        expr: increase(roamcast_commits_failed_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Commits fail at {{ $labels.instance }}. Check the disk."

      - alert: RoamcastMessagesDiscarded
        expr: increase(roamcast_events_total{event=~"backlog-discarded|body-lost|mail-lost"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has expired a host or lost messages ({{ $labels.event }}). See its log."

      - alert: RoamcastOutOfFiles
        expr: process_open_fds{job="roamcast"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 80 % of its file descriptors. Raise LimitNOFILE."
