//! How a producer writes. The fields follow the options of Java's producer.

use std::time::Duration;

use barnabas_protocol::records::compress::Compression;

#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The number of replicas that must acknowledge a batch: 0, 1, or -1 for all in sync.
    pub acks: i16,
    /// Whether batches have a producer id, by which a broker recognizes a repeated one.
    pub is_idempotent: bool,
    /// `None` for a producer without transactions.
    pub transactions: Option<TransactionOptions>,
    pub compression: Compression,
    pub partitioner: Partitioner,
    /// The size in bytes at which a batch is complete, as `batch.size`.
    pub batch_bytes: usize,
    /// `buffer.memory`.
    pub buffer_bytes: usize,
    /// `max.request.size`.
    pub record_bytes_max: u64,
    /// The requests to one broker that are sent before the first response.
    pub in_flight_max: usize,
    /// How often a batch is repeated.
    pub retries: u64,
    pub retry_backoff: Duration,
    /// The time after which a batch is given up, as `delivery.timeout.ms`.
    pub delivery_timeout: Duration,
    /// The time to wait for the metadata of the topic, as `max.block.ms`.
    pub max_block: Duration,
    pub metadata_max_age: Duration,
}

/// The options of a transactional producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOptions {
    /// `transactional.id`.
    pub id: String,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
}

/// How a record gets its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// By the hash of the key; without a key, as `Sticky`.
    ByKey,
    /// A random partition for each batch.
    Sticky,
    RoundRobin,
}
