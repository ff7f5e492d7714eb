# A node serves its metrics on loopback, 20,000 above the port of --listen. So Prometheus, or an agent that passes them on,
# runs on the machine of the nodes. These are the ports of up to three nodes on one machine; leave out those that are not there.
# deploy/README.md shows how to create the token, and how to scrape other machines. Nodes with --insecure need no token.
global:
  scrape_interval: 15s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: locus
    authorization: {credentials_file: prometheus.token}
    static_configs:
      - targets: ["127.0.0.1:27400", "127.0.0.1:27401", "127.0.0.1:27402"]
