# Three nodes with TLS, Prometheus and Grafana on one machine, for trials: see ../README.md.
#
# All containers share one network, that of the service "machine". So the nodes have the same addresses for each other, for
# Prometheus and for clients outside, 127.0.0.1:7400 to 7402, and any node can be killed without taking the network along.
name: locus

x-node: &node
  image: locus
  network_mode: service:machine
  restart: unless-stopped
  stop_grace_period: 2m
  depends_on:
    certificates: {condition: service_completed_successfully}
  environment:
    LOCUS_TLS_CA: /certs/ca.pem
    LOCUS_TLS_CERT: /certs/node-127.0.0.1.pem
    LOCUS_TLS_KEY: /certs/node-127.0.0.1.key
    LOCUS_GOSSIP_KEY: ${LOCUS_GOSSIP_KEY:?32 bytes in base64, see deploy/README.md}

services:
  machine:
    image: locus
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
    entrypoint: [sleep, infinity]
    init: true
    restart: unless-stopped
    ports: ["127.0.0.1:7400-7402:7400-7402", "127.0.0.1:27400-27402:27400-27402", "127.0.0.1:9090:9090", "127.0.0.1:3000:3000"]

  certificates:
    image: locus
    network_mode: none
    entrypoint: [sh, -ec]
    command:
      - |
        [ -f /data/ca.key ] || locus cert create-ca --dir /data
        locus cert create-node 127.0.0.1 --dir /data --replace
        locus cert create-client prometheus --dir /data --replace
        cp /data/node-* /certs
        install -m 644 /data/ca.pem /data/client-prometheus.* /certs # Prometheus runs as another user
    volumes: ["authority:/data", "certs:/certs"]

  n1:
    <<: *node
    command: start --data /data --listen 0.0.0.0:7400 --http-listen 0.0.0.0:27400 --advertise 127.0.0.1:7400 --join 127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402
    volumes: ["n1:/data", "certs:/certs:ro"]
  n2:
    <<: *node
    command: start --data /data --listen 0.0.0.0:7401 --http-listen 0.0.0.0:27401 --advertise 127.0.0.1:7401 --join 127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402
    volumes: ["n2:/data", "certs:/certs:ro"]
  n3:
    <<: *node
    command: start --data /data --listen 0.0.0.0:7402 --http-listen 0.0.0.0:27402 --advertise 127.0.0.1:7402 --join 127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402
    volumes: ["n3:/data", "certs:/certs:ro"]

  prometheus:
    image: prom/prometheus:v3.5.0
    network_mode: service:machine
    volumes: ["./prometheus.yml:/etc/prometheus/prometheus.yml:ro", "../prometheus:/rules:ro", "certs:/certs:ro", "prometheus:/prometheus"]
  grafana:
    image: grafana/grafana:12.1.0
    network_mode: service:machine
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /dashboards/locus.json}
    configs:
      - {source: datasource, target: /etc/grafana/provisioning/datasources/locus.yaml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/locus.yaml}
    volumes: ["../grafana:/dashboards:ro"]

configs:
  datasource:
    content: |
      apiVersion: 1
      datasources: [{name: Prometheus, type: prometheus, url: "http://127.0.0.1:9090", isDefault: true}]
  dashboards:
    content: |
      apiVersion: 1
      providers: [{name: locus, options: {path: /dashboards}}]

volumes: {authority: {}, certs: {}, n1: {}, n2: {}, n3: {}, prometheus: {}}
