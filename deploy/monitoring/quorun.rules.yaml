# Recording rules and alerts for Prometheus. Each `job` of the scrape configuration is one cluster.
groups:
  - name: quorun
    rules:
      # Time that a job submitted now spends in the queue, by Little's law. A rate below 0.01 jobs/s counts as that much.
      - record: quorun:queue_wait_seconds
        expr: |
          max by (job) (quorun_ledger_jobs{state="queued"})
            / clamp_min(sum by (job) (rate(quorun_attempts_finished_total[2m])), 0.01)

      - alert: QuorunDown
        # Without a node, no series of Quorun is left. A job is known by those of the last day, or by its name.
        expr: |
          (group by (job) (last_over_time(quorun_node_id[1d])) or group by (job) (up{job=~".*quorun.*"} == 0))
            unless group by (job) (quorun_node_id)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} answers"
          description: Start the nodes. If they run, check the network and the token with which Prometheus scrapes them.

      - alert: QuorunNoLeader
        expr: max by (job) (quorun_raft_leading) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: Most voters are down or do not reach each other. Nothing is accepted until they do.

      - alert: QuorunNodeMissing
        expr: max by (job) (quorun_raft_members) > count by (job) (quorun_node_id)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has more members than nodes that answer"
          description: Start the missing node again, or remove it if it is gone for good (quorun cluster remove).

      - alert: QuorunFewVoters
        # A cluster that never had three is meant to be small.
        expr: max by (job) (quorun_raft_voters) < 3 and max by (job) (max_over_time(quorun_raft_voters[7d])) >= 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has only {{ $value }} voters left"
          description: The next failure can stop the cluster. Add nodes (quorun serve --join).

      - alert: QuorunLedgerDiffers
        expr: quorun_diverged == 1
        labels: { severity: critical }
        annotations:
          summary: "The ledger of {{ $labels.instance }} differs from those of the other nodes"
          description: The node serves no clients. Remove it and start it again with an empty data directory.

      - alert: QuorunLedgerDamaged
        expr: quorun_damaged == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The ledger of {{ $labels.instance }} is damaged, and has not been repaired"
          description: The log says why. The repair needs a member with an intact ledger, and disk space. Without such a member, restore a backup.

      - alert: QuorunDiskDamagesLedger
        # a repair during a start precedes the first scrape, and so may be no increase
        expr: |
          increase(quorun_repairs_total[1d]) > 0
            or (quorun_repairs_total > 0 and time() - process_start_time_seconds < 86400)
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has damaged the ledger"
          description: The node has repaired it from another member. Replace the disk.

      - alert: QuorunNodeSick
        # a node that returns and fails again counts too
        expr: avg_over_time(quorun_node_sick[5m]) > 0.3
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is sick: {{ $labels.cause }}"
          description: Healthy nodes take its work. Mend what quorun cluster status names, and it returns by itself.

      - alert: QuorunSlowSyncs
        # a sync that never returns is in no histogram
        expr: |
          max by (job, instance) (quorun_sync_pending_seconds) > 1
            or sum by (job, instance) (rate(quorun_job_phase_seconds_sum{phase="append"}[2m]))
              / sum by (job, instance) (rate(quorun_job_phase_seconds_count{phase="append"}[2m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: The disk of the data directory is overloaded or failing. Move other writers off it, or use a faster one.

      - alert: QuorunCheckpointsFail
        expr: increase(quorun_session_checkpoints_failed_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not save sessions"
          description: The log of the node has the reason. Check the disks, the object storage and the owner's quota of files.

      - alert: QuorunCertificateExpiresSoon
        expr: quorun_certificate_expiry_timestamp_seconds - time() < 14 * 86400 >= 86400
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Renew its file. The node reloads it, or logs why it cannot.

      - alert: QuorunCertificateExpires
        expr: quorun_certificate_expiry_timestamp_seconds - time() < 86400
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within a day, or has expired"
          description: New connections fail with an expired certificate. Renew its file. The node reloads it, or logs why it cannot.

      - alert: QuorunNodeBehind
        expr: |
          changes(quorun_ledger_applied_index[5m]) == 0
            and on (job) max by (job) (changes(quorun_ledger_applied_index[5m])) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not follow the log"
          description: The node is cut off, or its disk hangs.

      - alert: QuorunRefusesRequests
        expr: sum by (job, reason) (rate(quorun_refused_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses requests: {{ $labels.reason }}"
          description: Add nodes or slots if the queue is full. Otherwise spread the clients, or raise the limit that the reason names.

      - alert: QuorunLongQueue
        expr: quorun:queue_wait_seconds > 60
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Jobs wait {{ $value | humanizeDuration }} in the queue of {{ $labels.job }}"
          description: Jobs arrive faster than they finish. Add nodes or slots.

      - alert: QuorunInternalErrors
        # a series begins with its first error, which is no increase
        expr: |
          sum by (job, instance, route) (increase(quorun_http_requests_total{status="500"}[10m])) > 0
            or sum by (job, instance, route)
              (quorun_http_requests_total{status="500"} unless quorun_http_requests_total{status="500"} offset 10m) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} answers {{ $labels.route }} with internal errors"
          description: The log of the node has the reason.

      - alert: QuorunJobsFail
        expr: increase(quorun_attempts_finished_total{verdict="internal_error"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Jobs end with internal_error on {{ $labels.instance }}"
          description: The message of each job has the reason (quorun jobs --verdict internal_error). Mend it, and submit them again.

      - alert: QuorunAttemptsAborted
        expr: sum by (job, instance, reason) (increase(quorun_attempts_aborted_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had to abort attempts: {{ $labels.reason }}"
          description: The slots are free again. The log names the jobs. Check the container engine and the disk.

      - alert: QuorunJobsWaitForStorage
        expr: max by (job) (quorun_jobs_waiting_for_storage) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Jobs of {{ $labels.job }} wait for stored files"
          description: Bring back the object storage, or the nodes that have the files. The jobs then go on by themselves.

      - alert: QuorunObjectStorageFails
        expr: sum by (job, instance) (increase(quorun_object_storage_errors_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Requests of {{ $labels.instance }} to the object storage fail"
          description: The log of the node has the error. Check the storage, the way to it, and the credentials.

      - alert: QuorunDiskNearlyFull
        expr: quorun_disk_free_bytes < 2 * 1024 ^ 3 or predict_linear(quorun_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 2 GiB free, or will be full within four hours"
          description: Below --min-free-mb the node accepts no jobs or files. Enlarge the disk, remove files, or keep fewer jobs.

      - alert: QuorunCallbacksOverdue
        expr: max by (job) (quorun_ledger_callbacks_overdue_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Callbacks of {{ $labels.job }} are {{ $value | humanizeDuration }} late"
          description: Their receivers do not answer.

      - alert: QuorunFilesMissing
        expr: quorun_files < quorun_ledger_files unless quorun_files_are_cache == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks stored files"
          description: The node cannot copy them. Its disk is full, or the other nodes are away.

      - alert: QuorunDiskDamagesFiles
        expr: increase(quorun_files_damaged_total[1d]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} damages data"
          description: The node has replaced the damaged files by copies. Replace the disk.

      - alert: QuorunWrongClock
        expr: abs(quorun_clock_ahead_ms) > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} ms off"
          description: Check the time synchronization of the host.

      - alert: QuorunSandboxesFail
        expr: |
          sum by (job, instance, reason) (increase(quorun_sandboxes_discarded_total{reason=~"unclean|hung|broken"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} discards sandboxes: {{ $labels.reason }}"
          description: The container engine or the host has a fault.

      - alert: QuorunFewOpenFilesLeft
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) quorun_node_id
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has nearly all files open that it may"
          description: Raise the limit of open files (LimitNOFILE, ulimit -n).
