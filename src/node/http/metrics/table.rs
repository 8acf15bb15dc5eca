//! The table of all metrics: name, type, labels and help text. The manual is generated from it.
//!
//! Names that begin with `kafka_` are those that Strimzi's rules for the JMX exporter derive from
//! Kafka's MBeans, or those of kafka_exporter. Names that begin with `barnabas_` have no such model.

/// The type of a metric in the text format of Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// One row of the table.
#[derive(Debug)]
pub(super) struct Declaration {
    /// The heading of the manual under which the metric is listed.
    pub(super) section: &'static str,
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) labels: &'static [&'static str],
    help: &'static str,
}

impl Declaration {
    pub(super) fn help(&self) -> &'static str {
        self.help.trim_start()
    }
}

/// Generates the enum `Metric` and the table `METRICS` from rows of the form `Variant: Kind "name"
/// [labels];`. The doc comment of a row becomes its help text.
macro_rules! metrics {
    ($($section:literal {$(
        $(#[doc = $help:literal])+ $variant:ident: $kind:ident $name:literal $([$($label:ident),+])?;
    )+})+) => {
        /// The index of a row in [`METRICS`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Metric { $($($variant,)+)+ }

        pub(super) static METRICS: &[Declaration] = &[$($(Declaration {
            section: $section,
            name: $name,
            kind: Kind::$kind,
            labels: &[$($(stringify!($label)),+)?],
            help: concat!($($help),+),
        },)+)+];
    };
}

impl Metric {
    pub(super) fn declaration(self) -> &'static Declaration {
        &METRICS[self as usize]
    }
}

metrics! {
    "Traffic" {
        /// Bytes of the batches that producers have appended.
        BytesIn: Counter "kafka_server_brokertopicmetrics_bytesin_total" [topic];
        /// Bytes of the batches that consumers have fetched.
        BytesOut: Counter "kafka_server_brokertopicmetrics_bytesout_total" [topic];
        /// Records that producers have appended.
        RecordsIn: Counter "kafka_server_brokertopicmetrics_messagesin_total" [topic];
        /// Batches that producers have appended.
        BatchesIn: Counter "barnabas_topic_batches_in_total" [topic];
        /// Bytes of the keys, values and headers in these batches, before compression.
        RawBytesIn: Counter "barnabas_topic_raw_bytes_in_total" [topic];
        /// Writes: one for each partition in a Produce request.
        Produces: Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" [topic];
        /// Writes that were refused, except those that were sent to the wrong broker.
        FailedProduces: Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" [topic];
        /// Reads of consumers and followers: one for each partition that a Fetch request reads.
        Fetches: Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" [topic];
        /// Reads that failed, except those that were sent to the wrong broker.
        FailedFetches: Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" [topic];
        /// Bytes that followers on this node have copied.
        ReplicationBytesIn: Counter "kafka_server_brokertopicmetrics_replicationbytesin_total";
        /// Bytes that followers have fetched from this node.
        ReplicationBytesOut: Counter "kafka_server_brokertopicmetrics_replicationbytesout_total";
        /// Bytes that producers have appended to a partition on this node.
        PartitionBytesIn: Counter "barnabas_partition_bytes_in_total" [topic, partition];
        /// Bytes that consumers have fetched from a partition on this node.
        PartitionBytesOut: Counter "barnabas_partition_bytes_out_total" [topic, partition];
        /// Records that producers have appended to a partition on this node.
        PartitionRecordsIn: Counter "barnabas_partition_records_in_total" [topic, partition];
    }
    "Requests" {
        /// Requests that have ended.
        Requests: Counter "kafka_network_requestmetrics_requests_total" [request];
        /// Error codes in responses, one for each topic or partition that has one. NONE counts
        /// requests without any error, CONNECTION_CLOSED those that ended their connection.
        RequestErrors: Counter "kafka_network_requestmetrics_errors_total" [request, error];
        /// Time of requests until their response is ready. The phase local ends when a request first
        /// has to wait, remote is the rest, and total is both.
        RequestDuration: Histogram "barnabas_request_duration_seconds" [request, phase];
        /// Bytes of requests.
        RequestBytes: Counter "barnabas_request_bytes_total" [request];
        /// Bytes of responses.
        ResponseBytes: Counter "barnabas_response_bytes_total" [request];
        /// Requests after which their client was throttled by a quota.
        ThrottledRequests: Counter "barnabas_throttled_requests_total" [request];
        /// Sum of the throttle times of these requests.
        ThrottleTime: Counter "barnabas_throttle_seconds_total" [request];
        /// Time of the writes of responses that had to wait for a slow client or for the disk.
        DelayedWrites: Histogram "barnabas_delayed_response_write_duration_seconds" [listener];
        /// Idle part of the threads that serve connections in the last 30 seconds or more, from 0 to 1.
        NetworkIdle: Gauge "kafka_network_socketserver_networkprocessoravgidle_percent";
        /// The same value, since these threads also execute the requests.
        HandlerIdle: Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent";
    }
    "Clients" {
        /// Open connections.
        Connections: Gauge "kafka_server_socket_server_metrics_connection_count" [listener];
        /// New connections.
        NewConnections: Counter "kafka_server_socket_server_metrics_connection_creation_total" [listener];
        /// New connections that were closed at once because of a limit or a quota for their address.
        RejectedConnections: Counter "barnabas_rejected_connections_total" [listener];
        /// Connections that have completed TLS and SASL, on listeners with one of these.
        Logins: Counter "kafka_server_socket_server_metrics_successful_authentication_total" [listener];
        /// Failures in TLS or SASL, also at a console or a registry with the logins of this listener.
        FailedLogins: Counter "kafka_server_socket_server_metrics_failed_authentication_total" [listener];
        /// SASL sessions that were renewed.
        RenewedLogins: Counter "kafka_server_socket_server_metrics_successful_reauthentication_total" [listener];
        /// Renewals of SASL sessions that have failed.
        FailedRenewals: Counter "kafka_server_socket_server_metrics_failed_reauthentication_total" [listener];
        /// Bytes of the requests of a client, for as long as it has a connection to this broker.
        ClientBytesIn: Counter "barnabas_client_request_bytes_total" [user, client_id];
        /// Bytes of the responses to it.
        ClientBytesOut: Counter "barnabas_client_response_bytes_total" [user, client_id];
        /// Sum of its throttle times.
        ClientThrottleTime: Counter "barnabas_client_throttle_seconds_total" [user, client_id];
        /// End of the validity of a certificate in the keystore or the truststore of a listener, in
        /// seconds since 1970; at most the 20 earliest of each store.
        CertificateExpiry: Gauge "barnabas_certificate_expiry_timestamp_seconds" [listener, store, subject];
        /// 1 while a changed keystore or truststore is refused and the previous one is in use, and
        /// otherwise 0.
        StoreRefused: Gauge "barnabas_certificate_store_refused" [listener, store];
        /// Keys with which a listener verifies OAuth tokens.
        TokenKeys: Gauge "barnabas_oauth_keys" [listener];
        /// Time since they were last read; absent before the first success.
        TokenKeysAge: Gauge "barnabas_oauth_keys_age_seconds" [listener];
        /// Attempts to read them that have failed since the last success.
        TokenKeyFailures: Gauge "barnabas_oauth_keys_failed_reads" [listener];
    }
    "Metrics that clients push" {
        /// Clients that have asked this broker for their subscription, or have pushed to it.
        ClientInstances: Gauge "kafka_server_client_metrics_instance_count";
        /// Pushes that were refused because their subscription had changed. The value only grows.
        UnknownSubscriptions: Gauge "kafka_server_client_metrics_unknown_subscription_request_count";
        /// Values in accepted pushes that were invalid or beyond a limit.
        DroppedClientValues: Counter "barnabas_client_metrics_dropped_values_total";
    }
    "Groups" {
        /// Offset that a group has committed, or start offset of a share group.
        CommittedOffset: Gauge "kafka_consumergroup_current_offset" [consumergroup, topic, partition];
        /// High watermark minus that offset, and minus the later records that a share group has finished.
        Lag: Gauge "kafka_consumergroup_lag" [consumergroup, topic, partition];
        /// Age of the first record that the group has not committed; 0 if there is none.
        LagSeconds: Gauge "barnabas_consumergroup_lag_seconds" [consumergroup, topic, partition];
        /// Lag of a group in all partitions of a topic.
        TopicLag: Gauge "kafka_consumergroup_lag_sum" [consumergroup, topic];
        /// 1 if a member of the group is subscribed to a topic in which the group has offsets.
        Subscribed: Gauge "barnabas_consumergroup_subscribed" [consumergroup, topic];
        /// Records that were deleted before the group read them. Those that it has skipped count
        /// until a week after its last skip in their partition.
        LostRecords: Gauge "barnabas_consumergroup_lost_records" [consumergroup, topic];
        /// The lost records that the group has not skipped yet. No sample if there are none.
        OvertakenRecords: Gauge "barnabas_consumergroup_overtaken_records" [consumergroup, topic];
        /// Time since the group has last skipped deleted records. No sample after a week.
        SkipAge: Gauge "barnabas_consumergroup_last_skip_age_seconds" [consumergroup, topic];
        /// Time until retention may delete a record that the group has not read. No sample if
        /// there is no such record.
        RetentionRemaining: Gauge "barnabas_consumergroup_retention_remaining_seconds" [consumergroup, topic];
        /// Largest share of retention.ms or retention.bytes that such a record has used up.
        RetentionUsed: Gauge "barnabas_consumergroup_retention_used_ratio" [consumergroup, topic];
        /// Lag of a group in all its partitions.
        GroupLag: Gauge "barnabas_consumergroup_total_lag" [consumergroup];
        /// Largest known lag in seconds among all partitions of a group.
        GroupLagSeconds: Gauge "barnabas_consumergroup_max_lag_seconds" [consumergroup];
        /// Partitions of a group's topics that may have records, but have no offset of the group.
        /// Above 0, the sums of its lag are lower bounds.
        UncommittedPartitions: Gauge "barnabas_consumergroup_uncommitted_partitions" [consumergroup];
        /// Committed offsets without a lag, because the leader of their partition or their share
        /// coordinator does not respond.
        UnknownLags: Gauge "barnabas_consumergroup_unknown_lags";
        /// Partitions of __consumer_offsets whose groups are missing here, because they are being loaded,
        /// cannot be loaded or do not respond.
        UnavailableGroupPartitions: Gauge "barnabas_consumergroup_unavailable_coordinator_partitions";
        /// Members of a group.
        GroupMembers: Gauge "kafka_consumergroup_members" [consumergroup];
        /// Generation or epoch of a group, which increases with each rebalance.
        GroupEpoch: Gauge "barnabas_consumergroup_epoch" [consumergroup];
        /// Groups of this coordinator.
        Groups: Gauge "barnabas_consumergroups" [protocol, state];
    }
    "Transactions" {
        /// Transactional ids of this coordinator.
        TransactionalIds: Gauge "barnabas_transactional_ids" [state];
        /// Led partitions with an open transaction whose last record is five minutes older than
        /// transaction.max.timeout.ms.
        LateTransactions: Gauge "kafka_server_replicamanager_partitionswithlatetransactionscount";
        /// High watermark minus last stable offset: the records that read_committed holds back.
        LastStableOffsetLag: Gauge "kafka_cluster_partition_laststableoffsetlag" [topic, partition];
    }
    "Share partitions" {
        /// Open share sessions.
        ShareSessions: Gauge "kafka_server_sharesessioncache_sharesessionscount";
        /// Sum of the numbers of their partitions.
        ShareSessionPartitions: Gauge "kafka_server_sharesessioncache_sharepartitionscount";
        /// Share sessions that have ended with their connection instead of a final request.
        ShareSessionEvictions: Counter "kafka_server_sharesessioncache_sharesessionevictions_total";
        /// Share partitions that this leader has loaded.
        LoadedSharePartitions: Gauge "barnabas_share_partitions";
        /// Time from the first fetch of a share partition until it is loaded.
        SharePartitionLoads: Histogram "barnabas_share_partition_load_duration_seconds";
        /// Reads of share groups: one for each partition that a ShareFetch request reads.
        ShareFetches: Counter "kafka_server_brokertopicmetrics_totalsharefetchrequests_total" [topic];
        /// Such reads that failed.
        FailedShareFetches: Counter "kafka_server_brokertopicmetrics_failedsharefetchrequests_total" [topic];
        /// Acknowledgements: one for each loaded share partition for which a request has some.
        ShareAcknowledgements: Counter "kafka_server_brokertopicmetrics_totalshareacknowledgementrequests_total" [topic];
        /// Such acknowledgements that were refused or could not be stored.
        FailedShareAcknowledgements: Counter "kafka_server_brokertopicmetrics_failedshareacknowledgementrequests_total" [topic];
        /// Records in confirmed acknowledgements: Gap, Accept, Release, Reject or Renew.
        AcknowledgedRecords: Counter "kafka_server_sharegroupmetrics_recordacknowledgements_total" [ackType];
        /// Offsets from the start offset to the last acquired one. No new records are delivered while
        /// the value is at share.partition.max.record.locks.
        InFlightRecords: Gauge "kafka_server_sharepartitionmetrics_inflightmessagecount" [group, topic, partition];
        /// Ranges in which the states of these offsets are kept.
        InFlightRanges: Gauge "kafka_server_sharepartitionmetrics_inflightbatchcount" [group, topic, partition];
        /// Records whose lock has run out since the share partition was loaded.
        ExpiredLocks: Counter "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total" [group, topic, partition];
    }
    "Share state" {
        /// Writes of the state of share partitions at this coordinator.
        ShareStateWrites: Counter "kafka_server_share_coordinator_metrics_write_total";
        /// Time of these writes until they are committed.
        ShareStateWriteTime: Histogram "barnabas_share_coordinator_write_seconds";
        /// Partitions of __share_group_state in use at this coordinator: loading, active or failed.
        ShareStatePartitions: Gauge "kafka_server_share_coordinator_metrics_num_partitions" [state];
        /// Offset up to which a partition of that topic is pruned, on its leader.
        ShareStatePruned: Gauge "kafka_server_share_coordinator_metrics_last_pruned_offset" [topic, partition];
        /// Records that this broker has written to dead-letter topics.
        DeadLetters: Counter "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total";
        /// Attempts to write such records.
        DeadLetterWrites: Counter "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests_total";
        /// Failed attempts. The records stay in their share partition until one succeeds.
        FailedDeadLetterWrites: Counter "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total";
    }
    "Replicas of a broker" {
        /// 1 for a broker that serves clients, with the address that it advertises first.
        BrokerInfo: Gauge "kafka_broker_info" [id, address];
        /// 1 while the other brokers cannot connect to this one, and otherwise 0.
        Unreachable: Gauge "barnabas_broker_unreachable";
        /// 1 while the file of declared resources has a mistake or is refused in part, and otherwise 0.
        UnappliedResources: Gauge "barnabas_declared_resources_unapplied";
        /// Replicas on this node.
        Replicas: Gauge "kafka_server_replicamanager_partitioncount";
        /// Replicas without a usable log.
        OfflineReplicas: Gauge "kafka_server_replicamanager_offlinereplicacount";
        /// Partitions that this node leads.
        Leaders: Gauge "kafka_server_replicamanager_leadercount";
        /// Led partitions with a replica outside the ISR.
        UnderReplicated: Gauge "kafka_server_replicamanager_underreplicatedpartitions";
        /// Led partitions whose ISR has exactly the minimum size.
        AtMinIsr: Gauge "kafka_server_replicamanager_atminisrpartitioncount";
        /// Led partitions whose ISR is below the minimum, so that they refuse acks=all.
        UnderMinIsr: Gauge "kafka_server_replicamanager_underminisrpartitioncount";
        /// Led partitions that are being reassigned.
        Reassigning: Gauge "kafka_server_replicamanager_reassigningpartitions";
        /// Bytes a second that count for `leader.replication.throttled.rate`.
        ThrottledLeaderRate: Gauge "kafka_server_leaderreplication_byte_rate";
        /// Bytes a second that count for `follower.replication.throttled.rate`.
        ThrottledFollowerRate: Gauge "kafka_server_followerreplication_byte_rate";
        /// Additions to an ISR that this node has requested.
        IsrExpansions: Counter "kafka_server_replicamanager_isrexpands_total";
        /// Removals of lagging followers that it has requested.
        IsrShrinks: Counter "kafka_server_replicamanager_isrshrinks_total";
        /// Such requests that the controller has refused.
        FailedIsrUpdates: Counter "kafka_server_replicamanager_failedisrupdates_total";
        /// Most committed records that a follower on this node lacks.
        FollowerLag: Gauge "kafka_server_replicafetchermanager_maxlag" [clientId];
        /// Fetch sessions of consumers and followers, of max.incremental.fetch.session.cache.slots.
        FetchSessions: Gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions";
        /// Partitions in these sessions.
        FetchSessionPartitions: Gauge "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached";
    }
    "Partitions" {
        /// Partitions of a topic.
        TopicPartitions: Gauge "kafka_topic_partitions" [topic];
        /// High watermark.
        HighWatermark: Gauge "kafka_topic_partition_current_offset" [topic, partition];
        /// Log start offset of the leader.
        OldestOffset: Gauge "kafka_topic_partition_oldest_offset" [topic, partition];
        /// Id of the leader; -1 without one.
        Leader: Gauge "kafka_topic_partition_leader" [topic, partition];
        /// 1 if the leader is the first replica.
        IsLeaderPreferred: Gauge "kafka_topic_partition_leader_is_preferred" [topic, partition];
        /// Number of replicas.
        ReplicaCount: Gauge "kafka_topic_partition_replicas" [topic, partition];
        /// Size of the ISR.
        IsrSize: Gauge "kafka_topic_partition_in_sync_replica" [topic, partition];
        /// 1 if a replica is outside the ISR.
        IsUnderReplicated: Gauge "kafka_topic_partition_under_replicated_partition" [topic, partition];
        /// Number of replicas; 0 on followers.
        LedReplicaCount: Gauge "kafka_cluster_partition_replicascount" [topic, partition];
        /// 1 if the ISR has exactly the minimum size; 0 on followers.
        IsAtMinIsr: Gauge "kafka_cluster_partition_atminisr" [topic, partition];
        /// 1 if the ISR is below the minimum; 0 on followers.
        IsUnderMinIsr: Gauge "kafka_cluster_partition_underminisr" [topic, partition];
    }
    "Storage" {
        /// Bytes in the segments of a replica.
        LogSize: Gauge "kafka_log_log_size" [topic, partition];
        /// Bytes of a replica on the disk in percent of retention.bytes; 0 without such a limit.
        RetentionPercent: Gauge "kafka_log_log_retentionsizein_percent" [topic, partition];
        /// Log end offset of a replica.
        LogEndOffset: Gauge "kafka_log_log_logendoffset" [topic, partition];
        /// Segments of a replica.
        LogSegments: Gauge "kafka_log_log_numlogsegments" [topic, partition];
        /// Bytes in the segments of all replicas of a topic on this node.
        TopicSize: Gauge "barnabas_topic_size_bytes" [topic];
        /// Bytes in the segments of all replicas in a log directory.
        DirectorySize: Gauge "barnabas_directory_logs_size_bytes" [logDirectory];
        /// Free space of the file system of a log directory, or of the directory of the metadata log.
        DirectoryFree: Gauge "barnabas_directory_free_bytes" [logDirectory];
        /// Size of that file system.
        DirectoryCapacity: Gauge "barnabas_directory_capacity_bytes" [logDirectory];
        /// The disk of a directory: 0 working, 1 slow, 2 hanging, 3 stuck.
        DirectoryState: Gauge "barnabas_directory_state" [logDirectory];
        /// 1 if a log directory has failed.
        IsDirectoryOffline: Gauge "kafka_log_logmanager_logdirectoryoffline" [logDirectory];
        /// Log directories that have failed.
        OfflineDirectories: Gauge "kafka_log_logmanager_offlinelogdirectorycount";
        /// 1 if a log directory gets no new replicas.
        IsDirectoryCordoned: Gauge "kafka_log_logmanager_logdirectorycordoned" [logDirectory];
        /// Log directories that get no new replicas.
        CordonedDirectories: Gauge "kafka_log_logmanager_cordonedlogdirectorycount";
    }
    "Tiered storage" {
        /// Bytes of the segments that were copied to the store.
        RemoteCopyBytes: Counter "kafka_server_brokertopicmetrics_remotecopybytes_total" [topic];
        /// Copies of segments that have begun.
        RemoteCopies: Counter "kafka_server_brokertopicmetrics_remotecopyrequests_total" [topic];
        /// Attempts to copy the segments of a partition that have failed.
        RemoteCopyErrors: Counter "kafka_server_brokertopicmetrics_remotecopyerrors_total" [topic];
        /// Bytes of records that were downloaded from the store, without hits of the cache.
        RemoteFetchBytes: Counter "kafka_server_brokertopicmetrics_remotefetchbytes_total" [topic];
        /// Downloads of records.
        RemoteFetches: Counter "kafka_server_brokertopicmetrics_remotefetchrequests_total" [topic];
        /// Reads of remote records that have failed.
        RemoteFetchErrors: Counter "kafka_server_brokertopicmetrics_remotefetcherrors_total" [topic];
        /// Deletions that have begun: one for each segment, or for a partition of a deleted topic.
        RemoteDeletions: Counter "kafka_server_brokertopicmetrics_remotedeleterequests_total" [topic];
        /// Attempts to delete objects of a partition that have failed.
        RemoteDeleteErrors: Counter "kafka_server_brokertopicmetrics_remotedeleteerrors_total" [topic];
        /// Attempts of followers to load the state at the end of the remote part from the store.
        RemoteResumes: Counter "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total" [topic];
        /// Those of them that have failed.
        RemoteResumeErrors: Counter "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total" [topic];
        /// Bytes in the closed segments of led partitions that have no copy yet.
        RemoteCopyLagBytes: Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" [topic];
        /// Closed segments of led partitions that have no copy yet.
        RemoteCopyLagSegments: Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" [topic];
        /// The copy lag without the segments that remote.copy.lag.ms and remote.copy.lag.bytes hold back.
        RemoteOverdueBytes: Gauge "barnabas_remote_copy_overdue_bytes" [topic];
        /// Bytes in the remote segments of led partitions that wait for their deletion. The sum includes deleted topics.
        RemoteDeleteLagBytes: Gauge "kafka_server_brokertopicmetrics_remotedeletelagbytes" [topic];
        /// Remote segments of led partitions that wait for their deletion. The sum includes deleted topics.
        RemoteDeleteLagSegments: Gauge "kafka_server_brokertopicmetrics_remotedeletelagsegments" [topic];
        /// Bytes in the remote segments of led partitions.
        RemoteSize: Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" [topic];
        /// Milliseconds that the last round has taken to add up those bytes.
        RemoteSizeComputation: Gauge "kafka_server_brokertopicmetrics_remotelogsizecomputationtime" [topic];
        /// Remote segments of led partitions.
        RemoteSegments: Gauge "kafka_server_brokertopicmetrics_remotelogmetadatacount" [topic];
        /// Downloads for consumers that run or wait.
        RemoteReadQueue: Gauge "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize";
        /// Positions at which consumers have read remote records in the last two minutes.
        RemoteReaders: Gauge "barnabas_remote_cache_readers";
        /// Downloads that have left the cache before a consumer had finished them.
        RemoteEarlyEvictions: Counter "barnabas_remote_cache_early_evictions_total";
        /// 1 if the cluster is behind its store or shares it with a copy, so that it cannot delete there.
        RemoteNeedsTakeOver: Gauge "barnabas_remote_store_needs_take_over";
    }
    "Backup" {
        /// The age of the oldest change that a restore may lose; `+Inf` without a complete backup.
        BackupAge: Gauge "barnabas_backup_age_seconds";
    }
    "Mirror" {
        /// 0 if no mirror has reported for 10 s, a promotion is unfinished, or the topic is refused.
        MirrorUp: Gauge "barnabas_mirror_up" [topic];
        /// The copy has everything that its source had so long ago; `+Inf` if that is unknown.
        MirrorDelay: Gauge "barnabas_mirror_delay_seconds" [topic];
        /// Records that the source had at the mirror's last report, and the copy lacked.
        MirrorBehind: Gauge "barnabas_mirror_records_behind" [topic];
        /// Partitions that are not copied until an operator acts.
        MirrorStopped: Gauge "barnabas_mirror_stopped_partitions" [topic];
        /// Records that the source has deleted before they were copied, since the mirror's start.
        MirrorMissed: Gauge "barnabas_mirror_missed_records" [topic];
        /// Records that the group has committed at the source, but not yet here.
        MirrorGroupBehind: Gauge "barnabas_mirror_group_records_behind" [consumergroup, topic];
        /// The group has the offsets that it had at the source so long ago; `+Inf` if that is unknown.
        MirrorGroupDelay: Gauge "barnabas_mirror_group_delay_seconds" [consumergroup, topic];
    }
    "Schema registry" {
        /// Responses to the clients of this broker, by HTTP status.
        RegistryResponses: Counter "barnabas_registry_responses_total" [status];
        /// Subjects, with the soft-deleted ones. Only the leader of _schemas has this and the next two.
        RegistrySubjects: Gauge "barnabas_registry_subjects";
        /// Ids that have a schema.
        RegistrySchemas: Gauge "barnabas_registry_schemas";
        /// Records of _schemas that the last load has skipped, or that reuse an id.
        RegistrySkippedRecords: Gauge "barnabas_registry_skipped_records";
    }
    "Compaction" {
        /// Uncompacted part of the least compacted log in the last round, in percent.
        DirtyPercent: Gauge "kafka_log_logcleanermanager_max_dirty_percent";
        /// Milliseconds since the last compaction round; -1 before the first.
        SinceCompaction: Gauge "kafka_log_logcleanermanager_time_since_last_run_ms";
        /// Logs that are no longer compacted because they cannot be read.
        UncleanableLogs: Gauge "kafka_log_logcleanermanager_uncleanable_partitions_count" [logDirectory];
        /// Bytes of these logs.
        UncleanableBytes: Gauge "kafka_log_logcleanermanager_uncleanable_bytes" [logDirectory];
        /// Bytes written in the last compaction round, in percent of the bytes read.
        RecopyPercent: Gauge "kafka_log_logcleaner_cleaner_recopy_percent";
        /// Used part of the memory for keys in the last compaction round, in percent.
        BufferPercent: Gauge "kafka_log_logcleaner_max_buffer_utilization_percent";
        /// Duration of the longest compaction of a log in the last round, in seconds.
        CompactionTime: Gauge "kafka_log_logcleaner_max_clean_time_secs";
        /// Longest delay of a log that was due for compaction in the last round, in seconds.
        CompactionDelay: Gauge "kafka_log_logcleaner_max_compaction_delay_secs";
        /// Compactions that crashed because of a bug.
        CrashedCompactions: Gauge "kafka_log_logcleaner_deadthreadcount";
        /// Bytes read and written by compaction.
        CompactionBytes: Counter "kafka_utils_throttler_cleaner_io_total";
    }
    "Controllers" {
        /// 1 on the active controller, otherwise 0.
        IsActiveController: Gauge "kafka_controller_kafkacontroller_activecontrollercount";
        /// Registered brokers that are not fenced.
        ActiveBrokers: Gauge "kafka_controller_kafkacontroller_activebrokercount";
        /// Registered brokers that are fenced.
        FencedBrokers: Gauge "kafka_controller_kafkacontroller_fencedbrokercount";
        /// Topics of the cluster.
        AllTopics: Gauge "kafka_controller_kafkacontroller_globaltopiccount";
        /// Partitions of the cluster.
        AllPartitions: Gauge "kafka_controller_kafkacontroller_globalpartitioncount";
        /// Partitions without a leader.
        OfflinePartitions: Gauge "kafka_controller_kafkacontroller_offlinepartitionscount";
        /// Partitions that are not led by their first replica.
        WithoutPreferredLeader: Gauge "kafka_controller_kafkacontroller_preferredreplicaimbalancecount";
        /// Elections of a leader that may lack acknowledged records.
        UncleanElections: Counter "kafka_controller_controllerstats_uncleanleaderelections_total";
        /// Changes of the leader of any partition.
        LeaderChanges: Counter "barnabas_controller_leader_changes_total";
        /// Changes of the ISR of any partition, also those for a fenced broker.
        IsrChanges: Counter "barnabas_controller_isr_changes_total";
    }
    "Quorum" {
        /// 1, with the role of this node: leader, follower, candidate, unattached or observer.
        QuorumState: Gauge "kafka_server_raftmetrics_current_state" [current_state];
        /// Id of the active controller; -1 while this node has no contact with one.
        QuorumLeader: Gauge "kafka_server_raftmetrics_current_leader";
        /// Id of the controller that this node has voted for or accepted in its epoch; otherwise -1.
        QuorumVote: Gauge "kafka_server_raftmetrics_current_vote";
        /// Leader epoch of the quorum, which increases with each election.
        QuorumEpoch: Gauge "kafka_server_raftmetrics_current_epoch";
        /// High watermark of the metadata log.
        QuorumHighWatermark: Gauge "kafka_server_raftmetrics_high_watermark";
        /// End offset of the metadata log on this node.
        QuorumLogEnd: Gauge "kafka_server_raftmetrics_log_end_offset";
        /// Records a second that this node has appended as the leader, in the last 30 seconds or more.
        QuorumAppendRate: Gauge "kafka_server_raftmetrics_append_records_rate";
        /// Records a second that it has received from a leader, in that time.
        QuorumFetchRate: Gauge "kafka_server_raftmetrics_fetch_records_rate";
        /// Mean milliseconds from an append to its commit, in that time; 0 without an append.
        QuorumCommitTime: Gauge "kafka_server_raftmetrics_commit_latency_avg";
        /// Requests of this node's part of the quorum to controllers.
        QuorumRequests: Counter "kafka_server_raftchannelmetrics_request_total";
        /// Responses to them.
        QuorumResponses: Counter "kafka_server_raftchannelmetrics_response_total";
        /// Bytes of these requests.
        QuorumBytesOut: Counter "kafka_server_raftchannelmetrics_outgoing_byte_total";
        /// Bytes of these responses.
        QuorumBytesIn: Counter "kafka_server_raftchannelmetrics_incoming_byte_total";
        /// On the active controller: records of the metadata log that a voter lacks.
        VoterLag: Gauge "barnabas_quorum_voter_lag" [voter];
        /// On the active controller: 1 if a voter has accepted a request within
        /// controller.quorum.fetch.timeout.ms.
        IsVoterResponding: Gauge "barnabas_quorum_voter_responding" [voter];
    }
    "Features" {
        /// Finalized level of a feature in the metadata of this node; 0 if it is disabled.
        FinalizedLevel: Gauge "kafka_server_metadataloader_finalizedlevel" [featureName];
        /// Lowest level of a feature that this node supports.
        MinSupportedLevel: Gauge "barnabas_feature_min_supported_level" [featureName];
        /// Highest level of a feature that this node supports.
        MaxSupportedLevel: Gauge "barnabas_feature_max_supported_level" [featureName];
    }
    "Memory" {
        /// The memory of the node, from `node.memory.bytes`, its control group or its machine.
        MemoryLimit: Gauge "barnabas_memory_limit_bytes";
        /// Anonymous memory without that of requests, plus the room for a failover. From about 62 % of the limit on, clients cannot store more.
        StateMemory: Gauge "barnabas_memory_state_bytes";
        /// Requests that were refused because they would store more.
        MemoryRefusals: Counter "barnabas_memory_refusals_total" [role];
        /// The memory that requests and responses may hold together.
        RequestMemoryCapacity: Gauge "barnabas_request_memory_capacity_bytes" [role];
        /// The memory that they hold.
        RequestMemory: Gauge "barnabas_request_memory_used_bytes" [role];
        /// Requests that wait for memory now.
        MemoryWaiters: Gauge "barnabas_request_memory_waiters" [role];
        /// Waits for memory that have ended.
        MemoryWaits: Counter "barnabas_request_memory_waits_total" [role];
        /// Sum of their times.
        MemoryWaitTime: Counter "barnabas_request_memory_wait_seconds_total" [role];
        /// Connections that were closed because their clients stalled while others waited for memory.
        StalledConnections: Counter "barnabas_stalled_connections_total" [role];
    }
    "Process" {
        /// 1, with the version and the commit of the program, and the id and the roles of the node.
        BuildInfo: Gauge "barnabas_build_info" [version, commit, node_id, roles];
        /// Start of the node, in seconds since 1970.
        StartTime: Gauge "process_start_time_seconds";
        /// User and system CPU time.
        CpuTime: Counter "process_cpu_seconds_total";
        /// Resident memory.
        ResidentBytes: Gauge "process_resident_memory_bytes";
        /// Virtual memory.
        VirtualBytes: Gauge "process_virtual_memory_bytes";
        /// Threads.
        Threads: Gauge "process_threads";
        /// Open files and sockets.
        OpenFiles: Gauge "process_open_fds";
        /// Limit of open files and sockets.
        OpenFilesMax: Gauge "process_max_fds";
        /// Bytes read from disks, without those found in the page cache. The value only grows.
        DiskReadBytes: Gauge "kafka_server_kafkaserver_linux_disk_read_bytes";
        /// Bytes written to disks. The value only grows.
        DiskWriteBytes: Gauge "kafka_server_kafkaserver_linux_disk_write_bytes";
        /// Topics, partitions, groups, group_topics, group_partitions, share_topics,
        /// share_partitions, remote_topics, mirror_topics, mirror_group_topics, clients or
        /// client_instances that have no series because of a cap.
        Omitted: Gauge "barnabas_metrics_omitted" [kind];
    }
}
