# Scrapes every node of a Covey cluster. docs/HOWTO-monitoring.md says how to create the token and the CA file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - covey-alerts.yml

scrape_configs:
  - job_name: covey
    authorization: &token
      type: Bearer
      credentials_file: covey-token
    tls_config: &tls
      ca_file: covey-ca.pem
      server_name: api.covey
    # Any node lists all of them. Name several, so that discovery outlives one.
    http_sd_configs:
      - url: https://host-a.example.com:9443/discovery
        authorization: *token
        tls_config: *tls
      - url: https://host-b.example.com:9443/discovery
        authorization: *token
        tls_config: *tls
      - url: https://host-c.example.com:9443/discovery
        authorization: *token
        tls_config: *tls
