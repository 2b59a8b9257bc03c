"""The files for Prometheus and Grafana.

`dashboards` generates the dashboards. `monitoring_files` exports them with the alert rules and a scrape job, which
`prometheus_config` merges into an existing file.
"""
