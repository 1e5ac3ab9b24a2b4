# Values for the chart of the Prometheus adapter: the two metrics of `autoscaling.kind: hpa`.
rules:
  external:
    - seriesQuery: quorun_ledger_jobs{namespace!=""}
      resources:
        overrides:
          namespace: { resource: namespace }
      name: { as: quorun_unfinished_jobs }
      metricsQuery: sum(max by (state) (quorun_ledger_jobs{<<.LabelMatchers>>,state=~"queued|running"}))
    - seriesQuery: quorun_ledger_jobs{namespace!=""}
      resources:
        overrides:
          namespace: { resource: namespace }
      name: { as: quorun_queue_wait_seconds }
      metricsQuery: >-
        max(quorun_ledger_jobs{<<.LabelMatchers>>,state="queued"})
        / clamp_min(sum(rate(quorun_attempts_finished_total{<<.LabelMatchers>>}[2m])) or vector(0), 0.01)
