# "Alerts" in docs/troubleshooting.md says what to do about each alert.
groups:
  - name: trunkline
    rules:
      - alert: TrunklineDown
        expr: up{job="trunkline"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The dispatcher at {{ $labels.instance }} is not responding.

      # Service discovery removes a target that has gone, so its series "up" ends instead of becoming 0.
      - alert: TrunklineTargetsMissing
        expr: >-
          count by (job) (max_over_time(up{job="trunkline"}[1d]) or max_over_time(trunkline_info[1d]))
          unless on (job) (up or trunkline_info)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The job {{ $labels.job }} has no dispatcher left to scrape.
          action: Check that the pods or instances are running, and that service discovery finds them.

      # The start time varies in releases before 1.3, which are left out because they lack trunkline_problems.
      - alert: TrunklineRestarting
        expr: changes((process_start_time_seconds and ignoring (kind, severity, service) trunkline_problems)[30m:15s]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "The dispatcher at {{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          action: Find the reason in the logs of the dispatcher and its supervisor.

      # The other kinds of problems have rules of their own.
      - alert: TrunklineProblem
        expr: sum by (job, kind, service) (trunkline_problems{kind=~"calls|unanswered|incomplete|orphaned|link", severity!="info"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.service $labels.job }} has had a problem of the kind {{ $labels.kind }} for 5 minutes."
          action: trunkline top

      # The range bridges the pauses of a client that calls in bursts, but one burst does not last long enough.
      # The rule matches every severity, because a service that only refuses is listed as info.
      - alert: TrunklineServiceErrors
        expr: sum by (job, service) (max_over_time(trunkline_problems{kind="errors"}[3m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.service }} has answered almost nothing for 5 minutes."
          action: trunkline top

      # The range bridges the pauses between commands, which wait only until their maxWait.
      - alert: TrunklineAuthorizerDown
        expr: sum by (job, service) (max_over_time(trunkline_problems{kind="authorizer"}[1m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Users have been kept out for 2 minutes, because {{ or $labels.service $labels.job }} cannot authorize them."
          action: trunkline top

      - alert: TrunklineSourceStale
        expr: trunkline_streams{status="stale"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} streams of {{ $labels.service }} are stale because their provider or its source is unavailable."
          action: trunkline streams --columns code,params,subscribers,since,reason --where 'status == "stale"'

      - alert: TrunklineNoProvider
        expr: trunkline_streams_without_provider > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} requests for {{ $labels.service }} are waiting because no provider is available."
          action: trunkline providers

      - alert: TrunklineProviderDisconnected
        expr: trunkline_providers_disconnected > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} providers in the configuration of {{ $labels.instance }} are not connected."
          action: trunkline providers

      - alert: TrunklineSourceWithoutRunner
        expr: trunkline_source_active_runners == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "No process runs the source {{ $labels.source }} for {{ $labels.instance }}."
          action: trunkline providers

      - alert: TrunklineSubscriberBehind
        expr: trunkline_session_backlog_age_seconds >= 300
        labels:
          severity: warning
        annotations:
          summary: "A subscriber of {{ $labels.instance }} has been lagging for 5 minutes."
          action: trunkline sessions --where behind --sort -outboxBytes

      - alert: TrunklineResponsesLost
        expr: sum by (instance, service) (increase(trunkline_responses_lost_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Subscribers of {{ $labels.service }} lost {{ $value | humanize }} responses in the last 5 minutes."
          action: trunkline sessions --where 'lost > 0' --sort -lost

      # JWTs are also judged on their own, so that busy backends do not hide a failure of the identity provider.
      - alert: TrunklineLoginsRefused
        expr: >-
          (sum by (job, instance) (increase(trunkline_logins_total{credentials="jwt", result="refused"}[5m])) >= 20)
          / sum by (job, instance) (increase(trunkline_logins_total{credentials="jwt"}[5m])) > 0.5
          or (sum by (job, instance) (increase(trunkline_logins_total{result="refused"}[5m])) >= 20)
          / sum by (job, instance) (increase(trunkline_logins_total[5m])) > 0.5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The dispatcher at {{ $labels.instance }} refused {{ $value | humanizePercentage }} of the logins in the last 5 minutes."
          action: trunkline top

      - alert: TrunklineCertificateExpiring
        expr: >-
          trunkline_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless trunkline_certificate_expiry_timestamp_seconds - time() >= trunkline_tls_certificate_lifetime_seconds / 6
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.subject }} for {{ $labels.usage }} has {{ $value | humanizeDuration }} left before it expires."
          action: Replace the certificate and key files, and check the dispatcher's log for a rejected renewal.

      - alert: TrunklineQueueNearlyFull
        expr: trunkline_queue_fill_ratio >= 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} has reached {{ $value | humanizePercentage }} of its size limit."
          action: trunkline top queues

      - alert: TrunklineQueueStuck
        expr: trunkline_queue_stalled_seconds >= 300
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A consumer group of {{ $labels.queue }} has been stuck for over {{ $value | humanizeDuration }}."
          action: trunkline top queues

      - alert: TrunklineQueueBehind
        expr: trunkline_queue_oldest_due_age_seconds >= 600
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A job in {{ $labels.queue }} has been due for {{ $value | humanizeDuration }}."
          action: trunkline queues

      - alert: TrunklineQueueFailingMessages
        expr: trunkline_queue_failing_messages > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} has {{ $value | humanize }} unfinished messages that have failed three times or more."
          action: trunkline top queues

      - alert: TrunklineQueueWithoutConsumer
        expr: trunkline_queue_unattended_messages > 0
        for: 4m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of {{ $labels.queue }} has grown to {{ $value | humanize }} messages without a consumer."
          action: trunkline top queues

      - alert: TrunklineMemoryAlarm
        expr: max_over_time(trunkline_memory_alarm[1m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The dispatcher at {{ $labels.instance }} is blocking publishers because it has reached its memory limit.
          action: trunkline queues --sort -bytes

      - alert: TrunklineMemoryLow
        expr: trunkline_memory_low == 1 or trunkline_memory_resident_bytes > trunkline_memory_limit_bytes
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: The dispatcher at {{ $labels.instance }} is near its memory limit, and may refuse new streams.
          action: trunkline top

      - alert: TrunklineStoreFull
        expr: trunkline_store_state{state="full"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The queue store at {{ $labels.instance }} is full, so publishers are rejected or blocked."
          action: trunkline queues --sort -bytes

      - alert: TrunklineStoreFailed
        expr: trunkline_store_state{state="failed"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The queue store at {{ $labels.instance }} cannot write to its disk."
          action: trunkline status

      - alert: TrunklineStoreSpaceLow
        expr: >-
          trunkline_store_free_bytes < 256 * 2^20
          or trunkline_store_free_bytes < trunkline_store_size_bytes / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The queue store at {{ $labels.instance }} has only {{ $value | humanize1024 }}B of space left."
          action: trunkline queues --sort -bytes

      - alert: TrunklineStoreDamaged
        expr: trunkline_store_damages > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} parts of the queue store at {{ $labels.instance }} cannot be read."
          action: Find the affected queues in the dispatcher's log, then purge them or restore a backup.

      - alert: TrunklineBackupFailed
        expr: increase(trunkline_backups_total{result="failed"}[1h]) > 0 unless ignoring (result) increase(trunkline_backups_total{result="completed"}[1h]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A backup of {{ $labels.instance }} failed, and none has completed in the last hour."
          action: Find the reason in the dispatcher's log, and run trunkline backup again.

      - alert: TrunklineDeadLetters
        expr: trunkline_queue_dead_letters > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} dead letters are waiting in {{ $labels.queue }}."
          action: Inspect the messages with trunkline peek, and retry them with trunkline redrive.

      - alert: TrunklineAmqpConnectionsBlocked
        expr: trunkline_amqp_blocked_connections > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} AMQP connections at {{ $labels.instance }} are blocked from publishing."
          action: trunkline status

      - alert: TrunklineAmqpConnectionChurn
        expr: rate(trunkline_amqp_connections_opened_total[5m]) > 20
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "AMQP clients open {{ $value | humanize }} connections per second at {{ $labels.instance }}."
          action: Look for a client that reconnects in a loop or opens a connection per message.

      - alert: TrunklineQueuesWithoutHome
        expr: max by (job) (trunkline_replication_homes) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} serves the replicated queues."
          action: Run trunkline top to see why, and check that a majority of the NATS servers is running.

      - alert: TrunklineQueuesWithoutStandby
        expr: max by (job) (trunkline_replication_standbys) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No node of {{ $labels.job }} is ready to take over the replicated queues."
          action: Run trunkline top to see why, and start or repair the other nodes in cluster.home.

      - alert: TrunklineReloadRefused
        expr: trunkline_reload_refused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The dispatcher at {{ $labels.instance }} has refused its configuration file, and may fail to restart.
          action: Correct what trunkline reload --dry-run reports, then run trunkline reload, even if nothing has changed.

      - alert: TrunklineConfigurationNotApplied
        expr: trunkline_configuration_problems{kind=~"restart|conflict"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The dispatcher at {{ $labels.instance }} has not applied all of its configuration ({{ $labels.kind }}).
          action: trunkline reload --dry-run

      - alert: TrunklineVersionsDiffer
        expr: count by (job) (count by (job, version) (trunkline_info)) > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The dispatchers of {{ $labels.job }} have been running {{ $value }} different versions for an hour."
          action: Finish or roll back the upgrade.

      - alert: TrunklineQueueFull
        expr: >-
          increase(trunkline_queue_rejected_total[5m]) > 0
          and on (instance) increase(trunkline_failures_total{cause="queue_full"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} rejected {{ $value | humanize }} publishes in the last 5 minutes."
          action: trunkline queues

      - alert: TrunklineQueueDropping
        expr: >-
          increase(trunkline_queue_dropped_total[5m]) > 0
          and on (instance) increase(trunkline_failures_total{cause="queue_overflow"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} dropped {{ $value | humanize }} messages in the last 5 minutes."
          action: trunkline queues

      - alert: TrunklineFailure
        expr: increase(trunkline_failures_total{level="critical", cause!~"queue_full|queue_overflow"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The dispatcher at {{ $labels.instance }} had {{ $value | humanize }} failures with the cause {{ $labels.cause }} in the last 5 minutes."
          action: trunkline top

      - alert: TrunklineRecurringFailure
        expr: increase(trunkline_failures_total{level="warning"}[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The dispatcher at {{ $labels.instance }} has had failures with the cause {{ $labels.cause }} for 15 minutes."
          action: trunkline top

      - alert: TrunklineAuditFileFailed
        expr: trunkline_audit_file_failed == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The dispatcher at {{ $labels.instance }} cannot write its audit file."
          action: trunkline top

      - alert: TrunklineBackupMissing
        expr: >-
          (trunkline_store_size_bytes and trunkline_store_size_bytes offset 26h)
          unless on (instance) (time() - max_over_time(trunkline_backup_last_success_timestamp_seconds[26h]) < 26 * 3600)
          unless on (instance) (trunkline_replication_home and on (job)
          (time() - max_over_time(trunkline_backup_last_success_timestamp_seconds[26h]) < 26 * 3600))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The store at {{ $labels.instance }} has not been backed up for 26 hours."
          action: trunkline backup FILE

      - alert: TrunklineReplicationDegraded
        expr: trunkline_replication_warnings > 0 or trunkline_replication_lag_entries > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The replication log is weakened, or the copy at {{ $labels.instance }} is far behind."
          action: trunkline nodes

      - alert: TrunklineNodeUnreachable
        expr: trunkline_nodes{state=~"unreachable|alone|joining"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} nodes in the state {{ $labels.state }}."
          action: trunkline nodes
