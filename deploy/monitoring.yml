# Adds Prometheus and Grafana to the cluster:
# docker compose -f deploy/docker-compose.yml -f deploy/monitoring.yml up
#
# Grafana is at http://127.0.0.1:3000 (admin, admin), Prometheus with the alerts at http://127.0.0.1:9090.

services:
  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    ports:
      - 127.0.0.1:9090:9090

  grafana:
    image: grafana/grafana:12.1.0
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/cairn.json:/var/lib/grafana/dashboards/cairn.json:ro
      - grafana:/var/lib/grafana
    ports:
      - 127.0.0.1:3000:3000

volumes:
  prometheus:
  grafana:
