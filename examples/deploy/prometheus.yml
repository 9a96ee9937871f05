# A Prometheus configuration for a group of stations. The rules expect the job name `roamcast`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: roamcast
    static_configs:
      - targets: ["127.0.0.1:9464"]
