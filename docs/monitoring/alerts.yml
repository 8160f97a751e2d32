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

      - alert: TrunklineSourceStale
        expr: trunkline_streams{status="stale"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} streams of {{ $labels.service }} are stale because their provider is disconnected or unresponsive."
          action: trunkline streams --columns code,params,subscribers,since,reason --where 'status == "stale"'

      - alert: TrunklineNoProvider
        expr: trunkline_streams_without_provider > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} requests for {{ $labels.service }} are waiting because no provider is available."
          action: trunkline providers

      - alert: TrunklineSubscriberBehind
        expr: trunkline_sessions_behind > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} subscribers have been lagging for 5 minutes."
          action: trunkline sessions --where behind --sort -outboxBytes

      - alert: TrunklineResponsesLost
        expr: sum by (instance, service) (increase(trunkline_responses_lost_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Subscribers of {{ $labels.service }} lost {{ $value | humanize }} responses in the last 5 minutes."
          action: trunkline sessions --where 'lost > 0' --sort -lost

      - alert: TrunklineCertificateExpiring
        expr: trunkline_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.subject }} for {{ $labels.usage }} has {{ $value | humanizeDuration }} left before it expires."
          action: Replace the certificate and key files, and check the dispatcher's log for a rejected renewal.

      - alert: TrunklineQueueStuck
        expr: >-
          trunkline_queue_oldest_age_seconds > 600
          and on (instance, queue) sum by (instance, queue) (trunkline_queue_group_waiting) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The oldest message in {{ $labels.queue }} is {{ $value | humanizeDuration }} old, and a consumer group has a backlog."
          action: trunkline queues

      - alert: TrunklineMemoryAlarm
        expr: max_over_time(trunkline_memory_alarm[1m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The dispatcher at {{ $labels.instance }} is blocking publishers because it has reached its memory limit.
          action: trunkline queues --sort -bytes
