//! The options of one log, from the configuration of its topic. They can be replaced while the log
//! is open.

use barnabas_protocol::records::batch::TimestampType;
use barnabas_protocol::records::compress::Compression;
use barnabas_protocol::records::record::RECORD_BYTES_MAX;

/// The options of a log. Fields without a comment are named after their topic option.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: usize,
    pub index_interval_bytes: u64,
    pub max_message_bytes: usize,
    /// The size limit of a batch after decompression.
    pub inflated_bytes_max: u64,
    /// The memory of the node in bytes. On a small node, new batches get a lower limit than
    /// `inflated_bytes_max`.
    pub node_bytes: u64,
    /// `max.decompressed.message.bytes`: the size limit of one record of a compressed batch.
    pub record_bytes_max: u64,
    pub timestamp_type: TimestampType,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    /// `compression.type` and its level; `None` keeps the codec of the producer.
    pub compression: Option<Compression>,
    /// Whether `cleanup.policy` contains `compact`; every record then needs a key.
    pub compact: bool,
    /// Whether `cleanup.policy` contains `delete`; old segments are then deleted by age and size.
    pub delete: bool,
    /// `retention.ms`; negative: unlimited.
    pub retention_ms: i64,
    /// No segment is deleted for its age before this time. A restore from a backup sets it.
    pub retention_resumes_ms: i64,
    /// `retention.bytes`; negative: unlimited.
    pub retention_bytes: i64,
    /// Set if the topic has `remote.storage.enable`, and this node has a remote store.
    pub tiering: Option<Tiering>,
    /// `remote.storage.enable`, also on a node that was started without a remote store.
    pub remote_storage_enable: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_remote_part: bool,
    /// Whether an append on a full disk may use the reserved space of the log directory. This is
    /// set for `__remote_log_metadata`, whose records allow copied segments to be deleted.
    pub uses_reserve: bool,
    pub file_delete_delay_ms: i64,
    /// `delete.retention.ms`: how long a compacted log keeps tombstones and transaction markers.
    pub delete_retention_ms: i64,
    pub min_cleanable_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    /// Whether the batches and markers of transactions are synced before they are acknowledged.
    pub syncs_transactions: bool,
    /// `preallocate`: whether a new segment file gets its full size at once.
    pub preallocate: bool,
    pub producer_id_expiration_ms: i64,
    /// The maximum number of batch positions that a log keeps in memory, 16 bytes each.
    pub recent_batches_max: usize,
}

/// When the segments of a tiered log are copied, and deleted from the disk. A negative limit is
/// never reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// A segment is copied at this age, or when this many bytes follow it.
    pub copy_lag_ms: i64,
    pub copy_lag_bytes: i64,
    /// `remote.log.copy.disable`.
    pub is_read_only: bool,
}

impl LogConfig {
    /// Whether nothing is acknowledged before it is synced.
    pub fn syncs_every_record(&self) -> bool {
        self.flush_messages == 1
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            max_message_bytes: 1_048_588,
            inflated_bytes_max: 128 << 20,
            node_bytes: u64::MAX,
            record_bytes_max: RECORD_BYTES_MAX,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: None,
            compact: false,
            delete: true,
            retention_ms: 7 * 24 * 3_600_000,
            retention_resumes_ms: i64::MIN,
            retention_bytes: -1,
            tiering: None,
            remote_storage_enable: false,
            deletes_remote_part: false,
            uses_reserve: false,
            file_delete_delay_ms: 60_000,
            delete_retention_ms: 86_400_000,
            min_cleanable_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            flush_messages: i64::MAX,
            syncs_transactions: false,
            flush_ms: i64::MAX,
            preallocate: false,
            producer_id_expiration_ms: 86_400_000,
            recent_batches_max: 16_384,
        }
    }
}
