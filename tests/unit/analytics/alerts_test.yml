# For `promtool test rules`. The day that ended at time 0 was audited at 1h.
rule_files: [../../../examples/deploy/audit-alerts.yml]
evaluation_interval: 1h

tests:
  - name: an audit that runs every night, with one violation and one undecided day
    interval: 1h
    input_series:
      - {series: 'roamcast_audit_day_end_timestamp_seconds{group="g"}', values: 0x24 86400x23 172800x23 259200x23}
      - {series: 'roamcast_audit_last_violation_timestamp_seconds{group="g"}', values: 0x24 90000x71}
      - {series: 'roamcast_audit_verdict{group="g",verdict="undecided"}', values: 0x48 1x23 0x23}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 24h, exp_samples: []}
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 48h
        exp_samples: [{labels: 'ALERTS{alertname="RoamcastAuditViolation"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 72h, exp_samples: []}

  - name: an audit that has stopped after an undecided day
    interval: 1h
    input_series:
      - {series: 'roamcast_audit_day_end_timestamp_seconds{group="g"}', values: 0x48}
      - {series: 'roamcast_audit_verdict{group="g",verdict="undecided"}', values: 1x48}
    promql_expr_test:
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 37h
        exp_samples:
          - {labels: 'ALERTS{alertname="RoamcastAuditStopped"}', value: 1}
          - {labels: 'ALERTS{alertname="RoamcastAuditUndecided"}', value: 1}

  - name: no metrics
    promql_expr_test:
      - expr: count by (__name__, alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples: [{labels: 'ALERTS{alertname="RoamcastAuditMetricsMissing"}', value: 1}]
