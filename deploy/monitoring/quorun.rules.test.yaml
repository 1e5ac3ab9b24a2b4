# Tests of the rules, for promtool. Each case names all alerts that fire at that time.
rule_files: [quorun.rules.yaml]
evaluation_interval: 30s
tests:
  - name: a healthy cluster is silent
    interval: 30s
    input_series:
      - { series: 'quorun_raft_leading{job="q", instance="1"}', values: "1x60" }
      - { series: 'quorun_raft_leading{job="q", instance="2"}', values: "0x60" }
      - { series: 'quorun_raft_members{job="q", instance="1"}', values: "2x60" }
      - { series: 'quorun_node_id{job="q", instance="1"}', values: "1x60" }
      - { series: 'quorun_node_id{job="q", instance="2"}', values: "2x60" }
      - { series: 'quorun_diverged{job="q", instance="1"}', values: "0x60" }
      - { series: 'quorun_ledger_applied_index{job="q", instance="1"}', values: "0+9x60" }
      - { series: 'quorun_ledger_applied_index{job="q", instance="2"}', values: "0+9x60" }
      - { series: 'quorun_refused_total{job="q", instance="1", reason="queue_jobs"}', values: "3x60" }
      - { series: 'quorun_ledger_jobs{job="q", instance="1", state="queued"}', values: "20x60" }
      - { series: 'quorun_attempts_finished_total{job="q", instance="1", verdict="accepted"}', values: "0+60x60" }
      - { series: 'quorun_http_requests_total{job="q", instance="1", route="/", status="500"}', values: "1x60" }
      - { series: 'quorun_ledger_callbacks_overdue_seconds{job="q", instance="1"}', values: "9x60" }
      - { series: 'quorun_files{job="q", instance="1"}', values: "7x60" }
      - { series: 'quorun_ledger_files{job="q", instance="1"}', values: "7x60" }
      - { series: 'quorun_files_damaged_total{job="q", instance="1"}', values: "1x60" }
      - { series: 'quorun_clock_ahead_ms{job="q", instance="1"}', values: "-900x60" }
      - { series: 'quorun_sandboxes_discarded_total{job="q", instance="1", reason="worn"}', values: "0+1x60" }
      - { series: 'quorun_attempts_finished_total{job="q", instance="1", verdict="internal_error"}', values: "2x60" }
      - { series: 'quorun_attempts_aborted_total{job="q", instance="1", reason="lost"}', values: "1x60" }
      - { series: 'quorun_jobs_waiting_for_storage{job="q", instance="1"}', values: "0x50 3x9" }
      - { series: 'quorun_object_storage_errors_total{job="q", instance="1"}', values: "0x55 4x4" }
      - { series: 'quorun_disk_free_bytes{job="q", instance="1"}', values: "9000000000-1000000x60" }
      - { series: 'up{job="other", instance="1"}', values: "0x60" }
      - { series: 'process_open_fds{job="q", instance="1"}', values: "50x60" }
      - { series: 'process_max_fds{job="q", instance="1"}', values: "100x60" }
    promql_expr_test:
      - { eval_time: 30m, expr: 'ALERTS{alertstate="firing"}' }
      - { eval_time: 30m, expr: "quorun:queue_wait_seconds", exp_samples: [{ labels: 'quorun:queue_wait_seconds{job="q"}', value: 10 }] }

  - name: the leader is lost, and then a node
    interval: 30s
    input_series:
      - { series: 'quorun_raft_leading{job="q", instance="1"}', values: "1x9 0x40" }
      - { series: 'quorun_raft_leading{job="q", instance="2"}', values: "0x50" }
      - { series: 'quorun_raft_members{job="q", instance="2"}', values: "2x50" }
      - { series: 'quorun_node_id{job="q", instance="1"}', values: "1x9 stale" }
      - { series: 'quorun_node_id{job="q", instance="2"}', values: "2x50" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 6m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples: [{ labels: '{alertname="QuorunNoLeader", severity="critical"}', value: 1 }]
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunNoLeader"}', value: 1 }
          - { labels: '{alertname="QuorunNodeMissing"}', value: 1 }

  - name: voters are removed, beside a cluster that has one
    interval: 30s
    input_series:
      - { series: 'quorun_raft_voters{job="q", instance="1"}', values: "3x9 1x40" }
      - { series: 'quorun_raft_voters{job="single", instance="1"}', values: "1x50" }
    promql_expr_test:
      - { eval_time: 9m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 11m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples: [{ labels: '{alertname="QuorunFewVoters", job="q"}', value: 1 }]

  - name: all nodes vanish and return, and those of another cluster never answer
    interval: 30s
    input_series:
      - { series: 'quorun_node_id{job="q", instance="1"}', values: "1x9 stale _x200 1x9" }
      - { series: 'quorun_node_id{job="q", instance="2"}', values: "2x9 stale" }
      - { series: 'up{job="quorun-2", instance="1"}', values: "_x20 0x150 stale" }
    promql_expr_test:
      - { eval_time: 5m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 7m
        expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        exp_samples: [{ labels: '{alertname="QuorunDown", job="q", severity="critical"}', value: 1 }]
      - eval_time: 80m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunDown", job="q"}', value: 1 }
          - { labels: '{alertname="QuorunDown", job="quorun-2"}', value: 1 }
      - { eval_time: 108m, expr: 'ALERTS{alertstate="firing"}' }

  - name: jobs fail, hang and wait, and disks fill
    interval: 30s
    input_series:
      - { series: 'quorun_attempts_finished_total{job="q", instance="1", verdict="internal_error"}', values: "0x50 1x20" }
      - { series: 'quorun_attempts_finished_total{job="q", instance="2", verdict="runtime_error"}', values: "0+1x70" }
      - { series: 'quorun_attempts_aborted_total{job="q", instance="1", reason="deadline"}', values: "0x9 1x60" }
      - { series: 'quorun_attempts_aborted_total{job="q", instance="1", reason="cancellation"}', values: "0x9 1x60" }
      - { series: 'quorun_attempts_aborted_total{job="q", instance="2", reason="lost"}', values: "0x9 1x60" }
      - { series: 'quorun_jobs_waiting_for_storage{job="q", instance="1"}', values: "0x39 2x10 0x20" }
      - { series: 'quorun_jobs_waiting_for_storage{job="q", instance="2"}', values: "0x50 2x20" }
      - { series: 'quorun_object_storage_errors_total{job="q", instance="1"}', values: "0x9 0+1x60" }
      - { series: 'quorun_disk_free_bytes{job="q", instance="1"}', values: "1000000000x70" }
      - { series: 'quorun_disk_free_bytes{job="q", instance="2"}', values: "40000000000-200000000x70" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 31m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunJobsFail", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunAttemptsAborted", instance="1"}', value: 2 }
          - { labels: '{alertname="QuorunAttemptsAborted", instance="2"}', value: 1 }
          - { labels: '{alertname="QuorunJobsWaitForStorage"}', value: 1 }
          - { labels: '{alertname="QuorunObjectStorageFails", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunDiskNearlyFull", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunDiskNearlyFull", instance="2"}', value: 1 }

  - name: one node has a fault
    interval: 30s
    input_series:
      - { series: 'quorun_diverged{job="q", instance="1"}', values: "0x9 1x60" }
      - { series: 'quorun_ledger_applied_index{job="q", instance="1"}', values: "0+9x9 81x60" }
      - { series: 'quorun_ledger_applied_index{job="q", instance="2"}', values: "0+9x70" }
      - { series: 'quorun_http_requests_total{job="q", instance="1", route="/", status="500"}', values: "_x50 1x20" }
      - { series: 'quorun_files{job="q", instance="1"}', values: "6x70" }
      - { series: 'quorun_files{job="q", instance="2"}', values: "0x70" }
      - { series: 'quorun_ledger_files{job="q", instance="2"}', values: "7x70" }
      - { series: 'quorun_files_are_cache{job="q", instance="2"}', values: "1x70" }
      - { series: 'quorun_ledger_files{job="q", instance="1"}', values: "7x70" }
      - { series: 'quorun_files_damaged_total{job="q", instance="1"}', values: "0x9 1x60" }
      - { series: 'quorun_clock_ahead_ms{job="q", instance="1"}', values: "-9000x70" }
      - { series: 'quorun_sandboxes_discarded_total{job="q", instance="1", reason="hung"}', values: "0x9 1x60" }
      - { series: 'quorun_node_id{job="q", instance="1"}', values: "1x70" }
      - { series: 'process_open_fds{job="q", instance="1"}', values: "90x70" }
      - { series: 'process_max_fds{job="q", instance="1"}', values: "100x70" }
      # not one of the nodes
      - { series: 'process_open_fds{job="other", instance="1"}', values: "90x70" }
      - { series: 'process_max_fds{job="other", instance="1"}', values: "100x70" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 31m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunLedgerDiffers", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunNodeBehind", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunFilesMissing", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunDiskDamagesFiles", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunWrongClock", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunSandboxesFail", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunInternalErrors", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunFewOpenFilesLeft", instance="1"}', value: 1 }

  - name: the cluster is overloaded
    interval: 30s
    input_series:
      - { series: 'quorun_refused_total{job="q", instance="1", reason="queue_jobs"}', values: "0x9 0+3x60" }
      - { series: 'quorun_ledger_jobs{job="q", instance="1", state="queued"}', values: "0x9 900x60" }
      - { series: 'quorun_attempts_finished_total{job="q", instance="1", verdict="accepted"}', values: "0+60x9 540x60" }
      - { series: 'quorun_ledger_callbacks_overdue_seconds{job="q", instance="1"}', values: "0x9 0+30x60" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunRefusesRequests"}', value: 1 }
          - { labels: '{alertname="QuorunLongQueue"}', value: 1 }
          - { labels: '{alertname="QuorunCallbacksOverdue"}', value: 1 }

  - name: ledgers are damaged; that of node 4 was repaired long ago
    interval: 30s
    input_series:
      - { series: 'quorun_damaged{job="q", instance="1"}', values: "0x9 1x60" }
      - { series: 'quorun_damaged{job="q", instance="2"}', values: "0x58 1x4 0x9" }
      - { series: 'quorun_repairs_total{job="q", instance="2"}', values: "0x9 1x60" }
      - { series: 'quorun_repairs_total{job="q", instance="3"}', values: "_x20 1x50" }
      - { series: 'process_start_time_seconds{job="q", instance="3"}', values: "_x20 590x50" }
      - { series: 'quorun_repairs_total{job="q", instance="4"}', values: "1x70" }
      - { series: 'process_start_time_seconds{job="q", instance="4"}', values: "-90000x70" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 31m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunLedgerDamaged", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunDiskDamagesLedger", instance="2"}', value: 1 }
          - { labels: '{alertname="QuorunDiskDamagesLedger", instance="3"}', value: 1 }

  - name: nodes 1 and 2 stay sick, and node 3 has a short fault
    interval: 30s
    input_series:
      - { series: 'quorun_node_sick{job="q", instance="1", cause="disk"}', values: "0x9 1x20" }
      - { series: 'quorun_node_sick{job="q", instance="2", cause="disk"}', values: "0x9 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0" }
      - { series: 'quorun_node_sick{job="q", instance="3", cause="disk"}', values: "0x20 1 1 0x9" }
      - { series: 'quorun_sync_pending_seconds{job="q", instance="1"}', values: "0x9 0+30x20" }
      - { series: 'quorun_sync_pending_seconds{job="q", instance="3"}', values: "0x27 9 39 0" }
      - { series: 'quorun_job_phase_seconds_sum{job="q", instance="2", phase="append"}', values: "0x9 0+15x20" }
      - { series: 'quorun_job_phase_seconds_count{job="q", instance="2", phase="append"}', values: "0+30x30" }
      - { series: 'quorun_job_phase_seconds_sum{job="q", instance="3", phase="append"}', values: "0+1x30" }
      - { series: 'quorun_job_phase_seconds_count{job="q", instance="3", phase="append"}', values: "0+100x30" }
      - { series: 'quorun_session_checkpoints_failed_total{job="q", instance="1"}', values: "0x9 1x20" }
      - { series: 'quorun_session_checkpoints_failed_total{job="q", instance="3"}', values: "2x30" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 14m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunNodeSick", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunNodeSick", instance="2"}', value: 1 }
          - { labels: '{alertname="QuorunSlowSyncs", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunSlowSyncs", instance="2"}', value: 1 }
          - { labels: '{alertname="QuorunCheckpointsFail", instance="1"}', value: 1 }

  - name: certificates expire, and that of node 3 is renewed
    interval: 30s
    input_series:
      - { series: 'quorun_certificate_expiry_timestamp_seconds{job="q", instance="1", certificate="http"}', values: "1210200x70" }
      - { series: 'quorun_certificate_expiry_timestamp_seconds{job="q", instance="2", certificate="peer_ca"}', values: "87000x70" }
      - { series: 'quorun_certificate_expiry_timestamp_seconds{job="q", instance="3", certificate="peer"}', values: "60x20 9000000x50" }
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunCertificateExpiresSoon", instance="2"}', value: 1 }
          - { labels: '{alertname="QuorunCertificateExpires", instance="3"}', value: 1 }
      - eval_time: 31m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="QuorunCertificateExpiresSoon", instance="1"}', value: 1 }
          - { labels: '{alertname="QuorunCertificateExpires", instance="2"}', value: 1 }
