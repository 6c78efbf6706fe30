metrics:
  podMonitor: true
  alerts: true
  dashboards: true
  labels: {release: kube-prometheus-stack}
  prometheusNamespace: monitoring
  runbookUrl: https://wiki.example/mqtt
