# Scrapes a cluster. Each node needs to be listed, because it shows only what it has done itself.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - quorun.rules.yaml
scrape_configs:
  - job_name: quorun
    # a token of any role (quorun token new --role read); leave this out if the nodes have none, or --open-metrics
    authorization:
      credentials_file: /etc/prometheus/quorun-token
    # for nodes with --tls-cert; ca_file only with a private CA
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/quorun-ca.pem
    static_configs:
      - targets: [host1:8080, host2:8080, host3:8080]
