apiVersion: 1

providers:
  - name: Barnabas
    type: file
    options:
      path: /etc/grafana/dashboards
