# Alerts for the nightly audit. docs/reference/audit.md describes the metrics.
groups:
  - name: roamcast-audit
    rules:
      # This also covers a violation in an earlier day, found in late logs or by a backfill.
      - alert: RoamcastAuditViolation
        expr: time() - roamcast_audit_last_violation_timestamp_seconds < 24 * 3600
        labels: {severity: critical}
        annotations:
          summary: "The audit of {{ $labels.group }} has found a violation. Keep the logs, and open index.html."

      # Yesterday has not been audited by noon UTC.
      - alert: RoamcastAuditStopped
        expr: time() - roamcast_audit_day_end_timestamp_seconds > 36 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The audit of {{ $labels.group }} has stopped. Run journalctl -u roamcast-audit."

      - alert: RoamcastAuditMetricsMissing
        expr: absent(roamcast_audit_day_end_timestamp_seconds)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The audit has never run, or its metrics file is not collected."

      # Logs that are merely late make only one night undecided.
      - alert: RoamcastAuditUndecided
        expr: roamcast_audit_verdict{verdict="undecided"} == 1
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "The audit of {{ $labels.group }} has lacked evidence for two nights. Its report gives the remedy."
