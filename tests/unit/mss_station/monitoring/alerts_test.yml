# For `promtool test rules`: nothing fires for a station with brief or harmless trouble, and everything for a sick one.
rule_files: [../../../../examples/deploy/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy station
    interval: 1m
    input_series:
      - {series: 'up{job="roamcast"}', values: 1x120}
      - {series: 'roamcast_not_ready{reason="disk_low"}', values: 0 1 0x118}
      - {series: 'roamcast_not_ready{reason="retiring"}', values: 1x120}
      - {series: 'roamcast_ready', values: 1 0 1x118}
      - {series: 'process_start_time_seconds{job="roamcast"}', values: 1x80 2x39}
      - {series: 'roamcast_peer_up{peer="south"}', values: 1x88 0 1x30}
      - {series: 'roamcast_peer_waiting_entries{peer="south"}', values: 5000-40x120}
      - {series: 'roamcast_problems{kind="upload_failed"}', values: 0x85 1x34}
      - {series: 'roamcast_problems{kind="one_copy"}', values: 0x88 1 0x30}
      - {series: 'roamcast_disk_size_bytes', values: 100000x120}
      - {series: 'roamcast_disk_free_bytes', values: 50000x120}
      - {series: 'roamcast_backlog_bytes', values: 0+100x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="0.25"}', values: 0+100x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="0.5"}', values: 0+100x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="+Inf"}', values: 0+100x120}
      - {series: 'roamcast_commits_failed_total', values: 0 1x119}
      - {series: 'roamcast_events_total{event="backlog-discarded"}', values: 0x120}
      - {series: 'roamcast_events_total{event="linked"}', values: 0+1x120}
      - {series: 'roamcast_oldest_waiting_seconds', values: 30x120}
      - {series: 'roamcast_oldest_unacknowledged_seconds', values: 0x76 60+60x12 0x30}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="5.0"}', values: 0+95x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="10.0"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="+Inf"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_count{messages="fresh"}', values: 0+100x120}
      - {series: 'process_open_fds{job="roamcast"}', values: 500x120}
      - {series: 'process_max_fds{job="roamcast"}', values: 1024x120}
    promql_expr_test:
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: []

  - name: phones sleep through a long weekend and then read their backlogs slowly, and one has a bad link
    interval: 1m
    input_series:
      - {series: 'roamcast_oldest_waiting_seconds', values: 300000+60x120}
      - {series: 'roamcast_oldest_unacknowledged_seconds', values: 0x80 60+60x8 0x30}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="backlog",le="5.0"}', values: 0+0x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="backlog",le="10.0"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="backlog",le="+Inf"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_count{messages="backlog"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="5.0"}', values: 0+0x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="10.0"}', values: 0+2x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="+Inf"}', values: 0+2x120}
      - {series: 'roamcast_delivery_latency_seconds_count{messages="fresh"}', values: 0+2x120}
    promql_expr_test:
      - expr: count by (__name__, alertname) (ALERTS)
        eval_time: 89m
        exp_samples: []

  - name: a sick station
    interval: 1m
    input_series:
      - {series: 'up{job="roamcast"}', values: 0x120}
      - {series: 'roamcast_not_ready{reason="disk_low"}', values: 1x120}
      - {series: 'roamcast_ready', values: 0x120}
      - {series: 'process_start_time_seconds{job="roamcast"}', values: 1+1x120}
      - {series: 'roamcast_peer_up{peer="south"}', values: 0x120}
      - {series: 'roamcast_peer_waiting_entries{peer="south"}', values: 7x120}
      - {series: 'roamcast_problems{kind="upload_failed"}', values: 1x120}
      - {series: 'roamcast_problems{kind="one_copy"}', values: 1x120}
      - {series: 'roamcast_disk_size_bytes', values: 100000x120}
      - {series: 'roamcast_disk_free_bytes', values: 15000x120}
      - {series: 'roamcast_backlog_bytes', values: 0+100x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="0.25"}', values: 0+90x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="0.5"}', values: 0+100x120}
      - {series: 'roamcast_commit_duration_seconds_bucket{le="+Inf"}', values: 0+100x120}
      - {series: 'roamcast_commits_failed_total', values: 0x85 1x34}
      - {series: 'roamcast_events_total{event="backlog-discarded"}', values: 0x80 1x39}
      - {series: 'roamcast_oldest_waiting_seconds{instance="north"}', values: 345600+60x120}
      - {series: 'roamcast_oldest_waiting_seconds{instance="south"}', values: 345600+60x120}
      - {series: 'roamcast_oldest_unacknowledged_seconds', values: 0+60x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="5.0"}', values: 0+80x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="10.0"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_bucket{messages="fresh",le="+Inf"}', values: 0+100x120}
      - {series: 'roamcast_delivery_latency_seconds_count{messages="fresh"}', values: 0+100x120}
      - {series: 'process_open_fds{job="roamcast"}', values: 900x120}
      - {series: 'process_max_fds{job="roamcast"}', values: 1024x120}
    promql_expr_test:
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="RoamcastStationDown"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastStationNotReady"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastStationOftenNotReady"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastStationRestarting"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastPeerDown"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastMessagesHeldBack"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastOneCopy"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastProblem"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastMessagesUnacknowledged"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastMessagesWaitingForDays"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastDeliverySlow"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastDiskFilling"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBacklogWillFillDisk"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastCommitsSlow"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastCommitsFailing"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastMessagesDiscarded"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastOutOfFiles"}', value: 1}
