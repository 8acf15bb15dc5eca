# The configuration of Prometheus in the profile `monitoring` of compose.yaml; see docs/monitor/alerts.md.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

# Each cluster is one job, whose name begins with "barnabas". Its targets are all brokers and controllers.
scrape_configs:
  - job_name: barnabas
    static_configs:
      - targets:
          - monitored-1:9404
          - monitored-2:9404
          - monitored-3:9404
