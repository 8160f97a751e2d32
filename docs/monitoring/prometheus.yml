# Scrapes one local dispatcher. Run with: prometheus --config.file=prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: trunkline
    static_configs:
      - targets: ["127.0.0.1:7480"]
    # A token with the permission "metrics". Without "access" or "tokens", use the dispatcher's file admin-token.
    authorization:
      credentials_file: token
