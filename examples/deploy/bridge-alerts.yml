# Alerts for the PostgreSQL bridge. Give the bridges of each schema a job of their own, whose name starts with
# roamcast-bridge. docs/reference/bridge.md describes the metrics.
groups:
  - name: roamcast-bridge
    rules:
      - alert: RoamcastBridgeDown
        expr: max by (job) (up{job=~"roamcast-bridge.*"}) unless on (job) roamcast_bridge_attached == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No bridge of {{ $labels.job }} reaches both its database and a station. Read their /readyz."

      - alert: RoamcastBridgeWorkersBehind
        expr: max by (job) (roamcast_bridge_inbox_oldest_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: "An inbox row of {{ $labels.job }} has waited for 5 minutes. Check the workers."

      - alert: RoamcastBridgeOutboxStuck
        expr: max by (job) (roamcast_bridge_outbox_oldest_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: "An outbox row of {{ $labels.job }} has waited for 5 minutes. Check stations, quotas and row locks."

      - alert: RoamcastBridgeRowsSetAside
        expr: max by (job) (roamcast_bridge_inbox_failed) > 0
        labels: {severity: warning}
        annotations:
          summary: "Inbox rows of {{ $labels.job }} have failed. Read their error, then retry or delete them."

      - alert: RoamcastBridgeOutcomesSetAside
        expr: max by (job) (roamcast_bridge_outcomes_failed) > 0
        labels: {severity: warning}
        annotations:
          summary: "Handlers of {{ $labels.job }} have failed on outcomes. Read their error, then call retry_outcome."

      - alert: RoamcastBridgeNotSubscribed
        expr: max by (job) (roamcast_bridge_subscriptions_missing) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A subscription of {{ $labels.job }} is refused. Check the topic and its permissions."

      - alert: RoamcastBridgeInboxFull
        expr: max by (job) (max_over_time(roamcast_bridge_inbox_paused[1m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The inbox of {{ $labels.job }} is full, and messages wait at the stations. Check the workers."

      - alert: RoamcastBridgeHoldsFailing
        expr: max by (job) (roamcast_bridge_holds_failing) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The bridge of {{ $labels.job }} cannot hold back senders. Read holds_failed in its log."

      - alert: RoamcastBridgeRowsExpired
        expr: max by (job) (max_over_time(roamcast_bridge_inbox_expired[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Inbox rows of {{ $labels.job }} have expired before a worker handled them. Check the workers."

      # increase() misses what a new process has counted before its first scrape, as it does after a restore.
      - alert: RoamcastBridgeRolledBack
        expr: |
          sum by (job) (
            increase(roamcast_bridge_rollbacks_total[1h]) > 0
            or roamcast_bridge_rollbacks_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600
          )
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.job }} has lost commits in a failover or restore. Check its unknown outbox rows."

      - alert: RoamcastBridgeMessagesMissing
        expr: |
          sum by (job) (
            increase(roamcast_bridge_discontinuities_total[1h]) > 0
            or roamcast_bridge_discontinuities_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600
          )
        labels: {severity: critical}
        annotations:
          summary: "Messages for {{ $labels.job }} are missing. Check for a lost station, or an expiry of its host."

      - alert: RoamcastBridgeRowsNotSent
        expr: |
          sum by (job, state) (
            increase(roamcast_bridge_sent_total{state!="stored"}[1h]) > 0
            or roamcast_bridge_sent_total{state!="stored"} > 0 and on (job, instance) time() - process_start_time_seconds < 3600
          )
        labels: {severity: warning}
        annotations:
          summary: "Outbox rows of {{ $labels.job }} are {{ $labels.state }}. Read their reason; to send one again, insert a copy."
