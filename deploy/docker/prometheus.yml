# The nodes of compose.yaml serve HTTPS. The certificate is that of the user prometheus: see ../README.md.
global:
  scrape_interval: 15s
rule_files:
  - /rules/alerts.yml
scrape_configs:
  - job_name: locus
    scheme: https
    tls_config: {ca_file: /certs/ca.pem, cert_file: /certs/client-prometheus.pem, key_file: /certs/client-prometheus.key}
    static_configs:
      - targets: ["127.0.0.1:27400", "127.0.0.1:27401", "127.0.0.1:27402"]
