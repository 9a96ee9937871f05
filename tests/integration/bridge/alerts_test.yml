# For `promtool test rules`.
rule_files: [../../../examples/deploy/bridge-alerts.yml]
evaluation_interval: 1m

tests:
  - name: an active bridge and a standby, which fail after five minutes
    interval: 1m
    input_series:
      - {series: 'up{job="roamcast-bridge",instance="a"}', values: 1x10}
      - {series: 'up{job="roamcast-bridge",instance="b"}', values: 1x10}
      - {series: 'roamcast_bridge_attached{job="roamcast-bridge",instance="a"}', values: 1x5 0x4}
      - {series: 'roamcast_bridge_attached{job="roamcast-bridge",instance="b"}', values: 0x10}
      - {series: 'roamcast_bridge_inbox_oldest_seconds{job="roamcast-bridge"}', values: 9x5 400x4}
      - {series: 'roamcast_bridge_outbox_oldest_seconds{job="roamcast-bridge"}', values: 9x5 400x4}
      - {series: 'roamcast_bridge_inbox_failed{job="roamcast-bridge"}', values: 0x5 1x4}
      - {series: 'roamcast_bridge_outcomes_failed{job="roamcast-bridge"}', values: 0x5 1x4}
      - {series: 'roamcast_bridge_subscriptions_missing{job="roamcast-bridge"}', values: 0x5 1x4}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m, exp_samples: []}
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="RoamcastBridgeDown"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeWorkersBehind"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeOutboxStuck"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeRowsSetAside"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeOutcomesSetAside"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeNotSubscribed"}', value: 1}

  - name: a single loss of each kind is reported for an hour
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="roamcast-bridge",instance="a"}', values: 0x140}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="stored"}', values: 0+9x140}
      - {series: 'roamcast_bridge_rollbacks_total{job="roamcast-bridge",instance="a"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_discontinuities_total{job="roamcast-bridge",instance="a"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="refused"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="expired"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="lost"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="unknown"}', values: 0x70 1x70}
      - {series: 'roamcast_bridge_inbox_expired{job="roamcast-bridge",instance="a"}', values: 0x70 1 0x69}
      - {series: 'roamcast_bridge_inbox_paused{job="roamcast-bridge",instance="a"}', values: 0x70 1x5 0x64}
      - {series: 'roamcast_bridge_holds_failing{job="roamcast-bridge",instance="a"}', values: 0x70 1x5 0x64}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 70m, exp_samples: []}
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: 'ALERTS{alertname="RoamcastBridgeRolledBack"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeMessagesMissing"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeRowsNotSent"}', value: 4}
          - {labels: 'ALERTS{alertname="RoamcastBridgeRowsExpired"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeInboxFull"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeHoldsFailing"}', value: 1}
      - {expr: ALERTS, eval_time: 140m, exp_samples: []}

  - name: a new process has counted its losses before the first scrape
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="roamcast-bridge",instance="a"}', values: _x71 4250x70}
      - {series: 'roamcast_bridge_rollbacks_total{job="roamcast-bridge",instance="a"}', values: _x71 1x70}
      - {series: 'roamcast_bridge_discontinuities_total{job="roamcast-bridge",instance="a"}', values: _x71 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="unknown"}', values: _x71 1x70}
      - {series: 'roamcast_bridge_sent_total{job="roamcast-bridge",instance="a",state="stored"}', values: _x71 1x70}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 70m, exp_samples: []}
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: 'ALERTS{alertname="RoamcastBridgeRolledBack"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeMessagesMissing"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastBridgeRowsNotSent"}', value: 1}
      - {expr: ALERTS, eval_time: 140m, exp_samples: []}
