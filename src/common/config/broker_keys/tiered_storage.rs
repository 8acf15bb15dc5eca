//! The options of tiered storage, and of the backup in its store.

macro_rules! tiered_storage_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    /// The size of a tiered log on the local disk; -2 for its whole size.
    "log.local.retention.bytes"
        log_local_retention_bytes: i64 = "-2", AtLeast(-2), ClusterWide;
    /// The age of a tiered log on the local disk; -2 for its whole age.
    "log.local.retention.ms" log_local_retention_ms: i64 = "-2", AtLeast(-2), ClusterWide;
    /// The bytes of newer records after which a closed segment is copied to remote storage.
    "log.remote.copy.lag.bytes"
        log_remote_copy_lag_bytes: i64 = "-1", AtLeast(-1), ClusterWide;
    /// The age at which a closed segment is copied to remote storage.
    "log.remote.copy.lag.ms" log_remote_copy_lag_ms: i64 = "0", AtLeast(-1), ClusterWide;
    /// Whether an empty follower begins at the first offset that is not in remote storage.
    "follower.fetch.last.tiered.offset.enable"
                follower_fetch_last_tiered_offset_enable: bool = "false", Any, ClusterWide;
    /// Whether topics can keep old segments in remote storage. `remote.log.storage.url` implies it.
    "remote.log.storage.system.enable"
        remote_log_storage_system_enable: bool = "false", Any, ReadOnly;
    /// The store of tiered topics: `file:///DIRECTORY`, `s3://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`.
    "remote.log.storage.url" remote_log_storage_url: String = "", Any, ReadOnly, Own;
    /// Whether this node never writes to the store or deletes from it, as in the rehearsal of a restore.
    "remote.log.storage.read.only" remote_log_storage_read_only: bool = "false", Any, ReadOnly, Own;
    /// How long a cluster on copied disks or other machines deletes nothing from the store, because its
    /// original may return.
    "remote.log.storage.move.delay.ms"
        remote_log_storage_move_delay_ms: i64 = "604800000", AtLeast(0), ReadOnly, Own;
    /// The address of an S3 server other than Amazon's; by default `AWS_ENDPOINT_URL`.
    "remote.log.storage.s3.endpoint" remote_log_storage_s3_endpoint: String = "", Any, ReadOnly, Own;
    /// The region of the bucket; by default `AWS_REGION`, or else `us-east-1`.
    "remote.log.storage.s3.region" remote_log_storage_s3_region: String = "", Any, ReadOnly, Own;
    /// The id of the access key for the bucket; by default `AWS_ACCESS_KEY_ID`.
    "remote.log.storage.s3.access.key.id"
        remote_log_storage_s3_access_key_id: Option<Password> = Null, Any, ReadOnly, Own;
    /// The secret of that access key; by default `AWS_SECRET_ACCESS_KEY`.
    "remote.log.storage.s3.secret.access.key"
        remote_log_storage_s3_secret_access_key: Option<Password> = Null, Any, ReadOnly, Own;
    /// A file with the keys in the format of `~/.aws/credentials`, which is read again when it is a
    /// minute old; by default `AWS_SHARED_CREDENTIALS_FILE`.
    "remote.log.storage.s3.credentials.file"
        remote_log_storage_s3_credentials_file: String = "", Any, ReadOnly, Own;
    /// Whether a node without keys asks the metadata service of EC2, ECS or EKS for them.
    "remote.log.storage.s3.metadata.service.enable"
        remote_log_storage_s3_metadata_service_enable: bool = "false", Any, ReadOnly, Own;
    /// A PEM file with CA certificates to trust for the store, in addition to the system's; by
    /// default `AWS_CA_BUNDLE`.
    "remote.log.storage.s3.ca.file" remote_log_storage_s3_ca_file: String = "", Any, ReadOnly, Own;
    /// Whether uploads carry a SHA-256 checksum, as Amazon demands for a bucket with Object Lock.
    "remote.log.storage.s3.checksum.enable"
        remote_log_storage_s3_checksum_enable: bool = "false", Any, ReadOnly, Own;
    /// Whether to use virtual-hosted-style URLs instead of path-style ones. An endpoint must then
    /// be `https://BUCKET.HOST`.
    "remote.log.storage.s3.virtual.hosted.enable"
        remote_log_storage_s3_virtual_hosted_enable: bool = "false", Any, ReadOnly, Own;
    /// The encryption that uploads ask for: `AES256`, `aws:kms` or `aws:kms:dsse`; by default that of the bucket.
    "remote.log.storage.s3.encryption" remote_log_storage_s3_encryption: String = "", Any, ReadOnly, Own;
    /// The KMS key of that encryption. It implies `aws:kms`.
    "remote.log.storage.s3.kms.key.id" remote_log_storage_s3_kms_key_id: String = "", Any, ReadOnly, Own;
    /// The Azure storage account, unless the URL names it; by default `AZURE_STORAGE_ACCOUNT_NAME`.
    "remote.log.storage.azure.account.name"
        remote_log_storage_azure_account_name: String = "", Any, ReadOnly, Own;
    /// The key of that account; by default `AZURE_STORAGE_ACCOUNT_KEY`.
    "remote.log.storage.azure.account.key"
        remote_log_storage_azure_account_key: Option<Password> = Null, Any, ReadOnly, Own;
    /// A shared access signature to use instead of the key; by default `AZURE_STORAGE_SAS_TOKEN`.
    "remote.log.storage.azure.sas.token"
        remote_log_storage_azure_sas_token: Option<Password> = Null, Any, ReadOnly, Own;
    /// The address of the account's blob service; by default `AZURE_STORAGE_ENDPOINT`, or else
    /// `https://ACCOUNT.blob.core.windows.net`.
    "remote.log.storage.azure.endpoint"
        remote_log_storage_azure_endpoint: String = "", Any, ReadOnly, Own;
    /// Whether a node without credentials asks Azure's metadata service for those of its managed identity.
    "remote.log.storage.azure.metadata.service.enable"
        remote_log_storage_azure_metadata_service_enable: bool = "false", Any, ReadOnly, Own;
    /// A PEM file with CA certificates to trust for Azure, in addition to the system's.
    "remote.log.storage.azure.ca.file"
        remote_log_storage_azure_ca_file: String = "", Any, ReadOnly, Own;
    /// The number of partitions of `__remote_log_metadata`, the list of remote segments.
    "rlmm.config.remote.log.metadata.topic.num.partitions"
        rlmm_config_remote_log_metadata_topic_num_partitions: i32 = "50", AtLeast(1), ReadOnly, Own;
    /// The replication factor of `__remote_log_metadata`.
    "rlmm.config.remote.log.metadata.topic.replication.factor"
        rlmm_config_remote_log_metadata_topic_replication_factor: i16 = "3", AtLeast(1), ReadOnly, Own;
    /// `min.insync.replicas` of `__remote_log_metadata`.
    "rlmm.config.remote.log.metadata.topic.min.isr"
        rlmm_config_remote_log_metadata_topic_min_isr: i32 = "2", AtLeast(1), ReadOnly, Own;
    /// The class that copies segments to remote storage.
    "remote.log.storage.manager.class.name": Option<String> = Null, NonEmptyText, ReadOnly, TieredPlugin;
    /// The class path of the remote storage manager.
    "remote.log.storage.manager.class.path": Option<String> = Null, Any, ReadOnly, TieredPlugin;
    /// The prefix of the options for the remote storage manager.
    "remote.log.storage.manager.impl.prefix": String =
        "rsm.config.", NonEmptyText, ReadOnly, TieredPlugin;
    /// The class that keeps the metadata of remote segments.
    "remote.log.metadata.manager.class.name": String =
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmptyText, ReadOnly, TieredPlugin;
    /// The class path of the remote metadata manager.
    "remote.log.metadata.manager.class.path": Option<String> = Null, Any, ReadOnly, TieredPlugin;
    /// The prefix of the options for the remote metadata manager.
    "remote.log.metadata.manager.impl.prefix": String =
        "rlmm.config.", NonEmptyText, ReadOnly, TieredPlugin;
    /// The listener through which the remote metadata manager connects to brokers.
    "remote.log.metadata.manager.listener.name": Option<String> =
        Null, NonEmptyText, ReadOnly, Inert;
    /// The largest custom metadata of a remote segment.
    "remote.log.metadata.custom.metadata.max.bytes": i32 = "128", AtLeast(0), ReadOnly, Inert;
    /// The disk space for the cache of remote records.
    "remote.log.index.file.cache.total.size.bytes"
                remote_log_index_file_cache_total_size_bytes: i64 =
        "1073741824", AtLeast(1), ClusterWide;
    /// The time for which unused remote records stay in the cache.
    "remote.log.index.file.cache.ttl.ms"
                remote_log_index_file_cache_ttl_ms: i64 = "900000", AtLeast(-1), ReadOnly, Internal;
    /// The interval at which logs are checked for segments to copy.
    "remote.log.manager.task.interval.ms"
                remote_log_manager_task_interval_ms: i64 = "30000", AtLeast(1), ReadOnly;
    /// The first delay after a segment could not be copied.
    "remote.log.manager.task.retry.backoff.ms": i64 = "500", AtLeast(1), ReadOnly, Internal, Inert;
    /// The longest delay after a segment could not be copied.
    "remote.log.manager.task.retry.backoff.max.ms": i64 =
        "30000", AtLeast(1), ReadOnly, Internal, Inert;
    /// The random part of the delays after a segment could not be copied.
    "remote.log.manager.task.retry.jitter": f64 =
        "0.2", BetweenReal(0.0, 0.5), ReadOnly, Internal, Inert;
    /// The number of threads that follow the leaders of tiered partitions.
    "remote.log.manager.thread.pool.size": i32 = "2", AtLeast(1), ReadOnly, Inert;
    /// The newer name of `remote.log.manager.thread.pool.size`.
    "remote.log.manager.follower.thread.pool.size": i32 = "2", AtLeast(1), ClusterWide, Inert;
    /// The number of segments that are copied to remote storage at once.
    "remote.log.manager.copier.thread.pool.size"
                remote_log_manager_copier_thread_pool_size: i32 = "10", AtLeast(1), ClusterWide;
    /// The number of tiered partitions whose segments are deleted at once.
    "remote.log.manager.expiration.thread.pool.size"
                remote_log_manager_expiration_thread_pool_size: i32 = "10", AtLeast(1), ClusterWide;
    /// The number of bytes a second that are copied to remote storage.
    "remote.log.manager.copy.max.bytes.per.second"
                remote_log_manager_copy_max_bytes_per_second: i64 =
        "9223372036854775807", AtLeast(1), ClusterWide;
    /// The number of time windows over which copying to remote storage is measured.
    "remote.log.manager.copy.quota.window.num": i32 = "11", AtLeast(1), ReadOnly, Inert;
    /// The length of each time window for copying to remote storage.
    "remote.log.manager.copy.quota.window.size.seconds": i32 = "1", AtLeast(1), ReadOnly, Inert;
    /// The number of bytes a second that are read from remote storage.
    "remote.log.manager.fetch.max.bytes.per.second"
                remote_log_manager_fetch_max_bytes_per_second: i64 =
        "9223372036854775807", AtLeast(1), ClusterWide;
    /// The number of time windows over which reading from remote storage is measured.
    "remote.log.manager.fetch.quota.window.num": i32 = "11", AtLeast(1), ReadOnly, Inert;
    /// The length of each time window for reading from remote storage.
    "remote.log.manager.fetch.quota.window.size.seconds": i32 = "1", AtLeast(1), ReadOnly, Inert;
    /// The number of downloads from remote storage that run at once.
    "remote.log.reader.threads"
                remote_log_reader_threads: i32 = "10", AtLeast(1), ClusterWide;
    /// The number of reads from remote storage that may wait.
    "remote.log.reader.max.pending.tasks"
                remote_log_reader_max_pending_tasks: i32 = "100", AtLeast(1), ReadOnly;
    /// The time for which a fetch without records waits for remote storage, if that is above its own limit.
    "remote.fetch.max.wait.ms"
                remote_fetch_max_wait_ms: i32 = "500", AtLeast(1), ClusterWide;
    /// The longest time for which ListOffsets waits for remote storage.
    "remote.list.offsets.request.timeout.ms"
                remote_list_offsets_request_timeout_ms: i64 = "30000", AtLeast(1), ClusterWide;
        /// Whether the cluster keeps a backup of itself in the store of `remote.log.storage.url`.
        "backup.enable" backup_enable: bool = "false", Any, ReadOnly, Own;
        /// The file with the key that encrypts the backup, such as the output of `openssl rand -base64 32`.
        "backup.key.file" backup_key_file: String = "", Any, ReadOnly, Own;
        /// The time between two cuts of the backup.
        "backup.interval.ms" backup_interval_ms: i32 = "20000", AtLeast(100), ReadOnly, Own;
        /// How far back a restore can go.
        "backup.retention.ms" backup_retention_ms: i64 = "86400000", AtLeast(0), ReadOnly, Own;
    } };
}
