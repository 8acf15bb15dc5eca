# Alert rules for Barnabas. docs/monitor/alerts.md explains each alert and what to do about it.
#
# Each cluster is one job, whose name begins with "barnabas". Alerts about the cluster or a group have no
# label `instance`, so that they continue when a controller, leader or coordinator changes.

groups:
  - name: barnabas-nodes
    rules:
      - alert: BarnabasNotScraped
        expr: absent(up{job=~"barnabas.*"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No job whose name begins with barnabas has a target, so no cluster is monitored.

      - alert: BarnabasNodeDown
        expr: up{job=~"barnabas.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} does not respond to scrapes.'

      - alert: BarnabasBrokerFenced
        # A standby controller may have outdated metadata.
        expr: |
          max by (job) (
            kafka_controller_kafkacontroller_fencedbrokercount{job=~"barnabas.*"}
            and on (job, instance) kafka_controller_kafkacontroller_activecontrollercount == 1
          ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Fenced brokers: {{ $value }}.'

      - alert: BarnabasBrokerUnreachable
        expr: barnabas_broker_unreachable{job=~"barnabas.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The other brokers cannot connect to {{ $labels.instance }}.'

      - alert: BarnabasDeclaredResourcesNotApplied
        expr: barnabas_declared_resources_unapplied{job=~"barnabas.*"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot apply all of its declared resources.'

      - alert: BarnabasFileDescriptorsNearlyUsedUp
        expr: process_open_fds{job=~"barnabas.*"} / process_max_fds > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'

      - alert: BarnabasMemoryNearlyUsedUp
        # Clients are refused from about 62 % on.
        expr: barnabas_memory_state_bytes{job=~"barnabas.*"} / barnabas_memory_limit_bytes > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The state of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its memory.'

      - alert: BarnabasRequestsWaitForMemory
        expr: barnabas_request_memory_waiters{job=~"barnabas.*"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'Requests that wait for the memory of {{ $labels.instance }}: {{ $value }}.'

  - name: barnabas-quorum
    rules:
      - alert: BarnabasNoActiveController
        # The range keeps a cluster whose targets have all left service discovery. Where no controller serves
        # metrics, as in `barnabas dev`, the brokers show whether there is an active one.
        expr: |
          group by (job) (last_over_time(up{job=~"barnabas.*"}[1h]))
          unless on (job) kafka_controller_kafkacontroller_activecontrollercount == 1
          unless on (job) (
            kafka_server_raftmetrics_current_leader >= 0
            unless on (job) kafka_controller_kafkacontroller_activecontrollercount
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node reports that it is the active controller.

      - alert: BarnabasVoterNotResponding
        expr: max by (job, voter) (barnabas_quorum_voter_responding{job=~"barnabas.*"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Controller {{ $labels.voter }} does not respond to the active controller.'

  - name: barnabas-partitions
    rules:
      - alert: BarnabasOfflinePartitions
        expr: |
          max by (job) (
            kafka_controller_kafkacontroller_offlinepartitionscount{job=~"barnabas.*"}
            and on (job, instance) kafka_controller_kafkacontroller_activecontrollercount == 1
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions without a leader: {{ $value }}.'

      - alert: BarnabasPartitionsBelowMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{job=~"barnabas.*"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions below min.insync.replicas: {{ $value }}.'

      - alert: BarnabasUnderReplicatedPartitions
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{job=~"barnabas.*"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Partitions with a replica out of sync: {{ $value }}.'

      - alert: BarnabasUncleanElection
        # An election right after a start precedes the first scrape, so increase() alone would miss it.
        expr: |
          group by (job) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total{job=~"barnabas.*"}[15m]) > 0
            or
            kafka_controller_controllerstats_uncleanleaderelections_total{job=~"barnabas.*"} > 0
            and on (job, instance) time() - process_start_time_seconds < 15 * 60
          )
        labels:
          severity: critical
        annotations:
          summary: A partition has a new leader that may lack acknowledged records.

  - name: barnabas-storage
    rules:
      - alert: BarnabasLogDirectoryOffline
        expr: kafka_log_logmanager_logdirectoryoffline{job=~"barnabas.*"} == 1 or barnabas_directory_state{job=~"barnabas.*"} == 3
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.logDirectory }} of {{ $labels.instance }} has failed or is stuck.'

      - alert: BarnabasDiskNearlyFull
        expr: barnabas_directory_free_bytes{job=~"barnabas.*"} / barnabas_directory_capacity_bytes < 0.1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.logDirectory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} free space.'

      - alert: BarnabasCompactionStopped
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"barnabas.*"} > 0
        labels:
          severity: warning
        annotations:
          summary: 'Logs in {{ $labels.logDirectory }} of {{ $labels.instance }} that are no longer compacted: {{ $value }}.'

      - alert: BarnabasUploadsFallingBehind
        # A busy broker always has some segments that wait for the next round, so the lowest recent value must reach the
        # highest earlier one. The metric omits the segments that a topic holds back with remote.copy.lag.ms or .bytes.
        expr: |
          (min_over_time(barnabas_remote_copy_overdue_bytes{job=~"barnabas.*", topic=""}[5m]) > 0)
          >= max_over_time(barnabas_remote_copy_overdue_bytes[5m] offset 10m)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'On {{ $labels.instance }}, {{ $value | humanize }}B wait for their copy to remote storage.'

      - alert: BarnabasRemoteReadsFailing
        expr: rate(kafka_server_brokertopicmetrics_remotefetcherrors_total{job=~"barnabas.*", topic=""}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps failing to read from remote storage.'

      - alert: BarnabasRemoteDeletionsFailing
        expr: rate(kafka_server_brokertopicmetrics_remotedeleteerrors_total{job=~"barnabas.*", topic=""}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps failing to delete from remote storage.'

      - alert: BarnabasStoreNeedsTakeOver
        expr: barnabas_remote_store_needs_take_over{job=~"barnabas.*"} > 0
        labels:
          severity: warning
        annotations:
          summary: 'Another cluster with the same id has used the store of {{ $labels.instance }}.'

      - alert: BarnabasBackupIsOld
        expr: barnabas_backup_age_seconds{job=~"barnabas.*"} > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} knows of no complete backup from the last minute.'

      - alert: BarnabasMirrorBehind
        expr: |
          group by (job, topic) (
            barnabas_mirror_delay_seconds{job=~"barnabas.*"} > 5 * 60
            or barnabas_mirror_group_delay_seconds{job=~"barnabas.*"} > 5 * 60
            or delta(barnabas_mirror_missed_records{job=~"barnabas.*"}[30m]) > 0
            or barnabas_mirror_stopped_partitions{job=~"barnabas.*"} > 0
            or barnabas_mirror_up{job=~"barnabas.*"} == 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The copy of {{ $labels.topic }} is far behind its source, has a gap, has stopped, or has no mirror.'

  - name: barnabas-clients
    rules:
      # The rules on rates wait for twice their range, so that one burst is no alert. They therefore do not
      # depend on the first value of a new series, which rate() ignores.
      - alert: BarnabasProduceRequestsFailing
        # The excluded errors are part of normal operation, and clients retry after them.
        expr: |
          sum by (job, error) (rate(kafka_network_requestmetrics_errors_total{
            job=~"barnabas.*",
            request="Produce",
            error!~"NONE|NOT_LEADER_OR_FOLLOWER|UNKNOWN_TOPIC_OR_PARTITION|UNKNOWN_TOPIC_ID|CONCURRENT_TRANSACTIONS"
          }[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Writes keep failing with {{ $labels.error }}.'

      - alert: BarnabasSlowRequests
        # Fetches and the requests of a rebalance wait by design.
        expr: |
          histogram_quantile(0.99, rate(barnabas_request_duration_seconds_bucket{
            job=~"barnabas.*", request=~"Produce|OffsetCommit", phase="total"
          }[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '1% of the {{ $labels.request }} requests of {{ $labels.instance }} take {{ $value | humanizeDuration }} or more.'

      - alert: BarnabasLoginsFailing
        expr: |
          sum by (job, listener) (
            rate(kafka_server_socket_server_metrics_failed_authentication_total{job=~"barnabas.*"}[5m])
            + rate(kafka_server_socket_server_metrics_failed_reauthentication_total{job=~"barnabas.*"}[5m])
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Logins on the listener {{ $labels.listener }} keep failing.'

      - alert: BarnabasTokenKeysUnavailable
        expr: |
          barnabas_oauth_keys{job=~"barnabas.*"} == 0 or barnabas_oauth_keys_failed_reads{job=~"barnabas.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The listener {{ $labels.listener }} of {{ $labels.instance }} gets no keys from its issuer of tokens.'

      - alert: BarnabasCertificateExpiring
        # Truststores often keep authorities that expired long ago.
        expr: |
          barnabas_certificate_expiry_timestamp_seconds{job=~"barnabas.*"} < time() + 14 * 86400
          unless barnabas_certificate_expiry_timestamp_seconds{store="truststore"} < time() - 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.subject }} in the {{ $labels.store }} of the listener {{ $labels.listener }} of
            {{ $labels.instance }} is valid until {{ $value | humanizeTimestamp }}.

      - alert: BarnabasCertificateExpired
        expr: barnabas_certificate_expiry_timestamp_seconds{job=~"barnabas.*", store="keystore"} < time()
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.subject }} of the listener {{ $labels.listener }} of {{ $labels.instance }} has expired.'

      - alert: BarnabasCertificateRenewalRefused
        # A store is also refused for a moment while its files are replaced one by one.
        expr: barnabas_certificate_store_refused{job=~"barnabas.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The listener {{ $labels.listener }} of {{ $labels.instance }} refuses its changed {{ $labels.store }}.

      - alert: BarnabasGroupLagging
        expr: |
          max by (job, consumergroup) (
            barnabas_consumergroup_max_lag_seconds{job=~"barnabas.*"} and kafka_consumergroup_members > 0
          ) > 5 * 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind.'

      - alert: BarnabasGroupNearRetention
        expr: |
          min by (job, consumergroup, topic) (
            barnabas_consumergroup_retention_remaining_seconds{job=~"barnabas.*"}
            and barnabas_consumergroup_retention_used_ratio > 0.75
            and barnabas_consumergroup_subscribed == 1
          )
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            Retention may delete records of {{ $labels.topic }} in {{ $value | humanizeDuration }} that the group
            {{ $labels.consumergroup }} has not read.

      - alert: BarnabasGroupLostRecords
        # A group without subscribers may be abandoned, so it counts only when it goes on and skips the records.
        expr: |
          max by (job, consumergroup, topic) (
            barnabas_consumergroup_lost_records{job=~"barnabas.*"} and (
              barnabas_consumergroup_overtaken_records > 0 and barnabas_consumergroup_subscribed == 1
              or barnabas_consumergroup_last_skip_age_seconds < 60 * 60
            )
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $value | printf "%.0f" }} records of {{ $labels.topic }} were deleted before the group
            {{ $labels.consumergroup }} read them.

      - alert: BarnabasGroupKeepsRebalancing
        # A periodic job also has new epochs, but no members between its runs.
        expr: |
          sum by (job, consumergroup) (
            changes(barnabas_consumergroup_epoch{job=~"barnabas.*"}[10m])
            and min_over_time(kafka_consumergroup_members[10m]) > 0
          ) > 1
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: 'The group {{ $labels.consumergroup }} keeps rebalancing.'

      - alert: BarnabasHangingTransaction
        # Any open transaction with old timestamps counts as late, so the last stable offset must also stand still.
        expr: |
          max by (job, topic, partition) (
            kafka_topic_partition_current_offset - kafka_cluster_partition_laststableoffsetlag{job=~"barnabas.*"}
            == kafka_topic_partition_current_offset offset 5m - kafka_cluster_partition_laststableoffsetlag offset 5m
            and kafka_cluster_partition_laststableoffsetlag > 0
            and on (job, instance) kafka_server_replicamanager_partitionswithlatetransactionscount > 0
          )
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'A transaction blocks {{ $labels.topic }}-{{ $labels.partition }} from offset {{ printf "%.0f" $value }} on.'
