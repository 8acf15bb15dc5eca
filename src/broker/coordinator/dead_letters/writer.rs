//! Writes dead letters with `acks=all`, to a leader on this broker or on another one
//! (`ShareGroupDLQStateManager`).
//!
//! A call makes one attempt. Unlike Kafka, the share partition keeps the records and calls again
//! after a failure, so a letter may be written twice but is never lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use tokio::sync::Semaphore;

use super::batch::{BATCH_BYTES, BatchRules, DeadRange, LetterBatch, Letters, Originals};
use crate::leaders::{ImageSource, LeaderConnections, PartitionName, append_locally};
use crate::share_settings::ShareSettings;
use crate::share_state::SharePartitionKey;
use barnabas_base::logging::{info, warn};
use barnabas_base::{Backoff, NodeId, TopicId, TopicPartition};
use barnabas_client::{ConnectionPool, ControllerChannel, NodeConnector};
use barnabas_config::options::Options;
use barnabas_config::share::{ACCEPTS_DEAD_LETTERS, DEAD_LETTER_CLIENT_SUFFIX, is_true};
use barnabas_metadata::image::configs::Resource;
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::Fault;
use barnabas_replica::RejectionReason::{LargerThanSegment, TooLarge};
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::LeaderAppendError::{Rejected, Unavailable};
use barnabas_replica::partition::Partition;
use barnabas_replica::partition::remote_reads::RecordSource;
use barnabas_replica::remote_tier::Access;

const LOGGER: &str = "barnabas::coordinator::dead_letters::writer";

/// The time for the creation of a topic, and for the followers of a batch.
const TIMEOUT_MS: u16 = 5000;
const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);
/// The first delay between two checks whether a created topic has reached this broker.
const POLL_DELAY: Duration = Duration::from_millis(2);
/// The most batches that are in memory at once.
const BATCHES_MAX: usize = 32;
/// The most originals that are read at once. Each may be decompressed.
const READS_MAX: usize = 2;

/// Writes the dead letters of the share partitions that this broker leads.
pub struct DeadLetterWriter {
    node: NodeId,
    options: Arc<Options>,
    replicas: Arc<ReplicaManager>,
    leaders: LeaderConnections,
    controller: ControllerChannel,
    /// Limits the batches in memory to `BATCHES_MAX`.
    batches: Semaphore,
    /// Limits the concurrent reads of original records to `READS_MAX`.
    reads: Semaphore,
    /// Limits the rate of the warnings about failed attempts.
    failure_log: NodeDenialLog,
    /// The numbers of written records, of attempts, and of failed attempts.
    counts: [AtomicU64; 3],
}

/// The error of an attempt that has not written all letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotWritten {
    /// The letters for lower offsets are written.
    pub first_missing: i64,
}

/// Why letters cannot be written. In the messages, "it" is the dead-letter topic.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("its name does not begin with errors.deadletterqueue.topic.name.prefix")]
    Prefix,
    #[error("it does not exist, and errors.deadletterqueue.auto.create.topics.enable is false")]
    Missing,
    #[error("it cannot be created: {0}")]
    NotCreated(String),
    #[error("its option {ACCEPTS_DEAD_LETTERS} is not true")]
    NotEnabled,
    #[error("its size limit is too low for a record")]
    TooLarge,
    #[error("it refuses the records: {0}")]
    Refused(String),
    #[error("its leader is not available")]
    NoLeader,
    #[error("the original records cannot be read")]
    NoSource,
}

/// The partition that gets the letters.
struct Target {
    name: TopicPartition,
    topic_id: TopicId,
    leader: NodeId,
    rules: BatchRules,
}

impl DeadLetterWriter {
    pub fn new(
        options: Arc<Options>,
        replicas: Arc<ReplicaManager>,
        (connector, controller): (&NodeConnector, ControllerChannel),
        image: ImageSource,
    ) -> Self {
        let node = NodeId(options.startup_config().node_id);
        let leaders = LeaderConnections::new(
            ConnectionPool::new(
                connector.clone(),
                format!("broker-{node}{DEAD_LETTER_CLIENT_SUFFIX}"),
            ),
            image,
            2 * TIMEOUT,
        );
        Self {
            node,
            options,
            replicas,
            leaders,
            controller,
            batches: Semaphore::new(BATCHES_MAX),
            reads: Semaphore::new(READS_MAX),
            failure_log: NodeDenialLog::default(),
            counts: Default::default(),
        }
    }

    /// Writes a letter for each offset in ascending ranges. Succeeds without any if the group has
    /// no dead-letter topic, or if the topic of the records is deleted.
    pub async fn write(
        &self,
        key: &SharePartitionKey,
        ranges: &[DeadRange],
    ) -> Result<(), NotWritten> {
        let image = (self.leaders.image)();
        let settings = ShareSettings::of(&image, &self.options.current().config, &key.group);
        let source = image
            .topics
            .topic_by_id(key.topic_id)
            .map(|it| it.name.clone());
        drop(image);
        let (Some(topic), Some(source), Some(first)) =
            (settings.dead_letter_topic, source, ranges.first())
        else {
            return Ok(());
        };
        let mut letters = Letters {
            source: TopicPartition::new(source, key.partition),
            group: key.group.clone(),
            ranges: ranges.into(),
            has_copies: settings.copies_dead_records,
            next_offset: first.first_offset,
        };
        let [_, calls, failures] = &self.counts;
        calls.fetch_add(1, Ordering::Relaxed);
        let Err(failure) = Box::pin(self.write_letters(&topic, &mut letters, key.topic_id)).await
        else {
            return Ok(());
        };
        failures.fetch_add(1, Ordering::Relaxed);
        let group = &*key.group;
        let partition = &letters.source;
        if self.failure_log.is_due() {
            warn!(
                group, %partition, %topic,
                "a share group waits for its dead-letter topic, because {failure}"
            );
        }
        Err(NotWritten {
            first_missing: letters.next_offset,
        })
    }

    /// The numbers of written records, of attempts, and of failed attempts.
    pub fn counts(&self) -> [u64; 3] {
        self.counts.each_ref().map(|it| it.load(Ordering::Relaxed))
    }

    /// Writes the remaining letters to `topic` batch by batch, and advances `letters.next_offset`
    /// after each. `source` is the topic of the original records.
    async fn write_letters(
        &self,
        topic: &Arc<str>,
        letters: &mut Letters,
        source: TopicId,
    ) -> Result<(), Failure> {
        let target = match self.target(topic, letters.source.partition) {
            Err(Failure::Missing) => {
                self.create_topic(topic, letters.source.partition).await?;
                self.target(topic, letters.source.partition)?
            }
            found => found?,
        };
        let mut rules = target.rules;
        loop {
            let Some((first, _)) = letters.offsets().next() else {
                return Ok(());
            };
            letters.next_offset = first;
            let _permit = self.batches.acquire().await;
            let batch = self.next_batch(source, letters, rules).await?;
            let size = batch.bytes.len();
            let written = if batch.count == 0 {
                Ok(())
            } else if target.leader == self.node {
                self.append(&target, batch.bytes).await
            } else {
                self.produce(&target, batch.bytes).await
            };
            match written {
                // The batch was within the limit that this broker computed, but the leader may have
                // a lower one, or a codec that enlarges the batch. Retry with a quarter less.
                Err(Failure::TooLarge) if size <= rules.bytes_max => {
                    rules.bytes_max = size - size / 4
                }
                Err(failure) => return Err(failure),
                Ok(()) => {
                    self.counts[0].fetch_add(batch.count, Ordering::Relaxed);
                    letters.next_offset = batch.next_offset;
                    rules = target.rules;
                }
            }
        }
    }

    /// Checks that the topic `name` may take dead letters, and chooses its partition for the
    /// letters of the source partition `source_index`.
    fn target(&self, name: &Arc<str>, source_index: i32) -> Result<Target, Failure> {
        let image = (self.leaders.image)();
        let options = self.options.current();
        let prefix = &options.config.errors_deadletterqueue_topic_name_prefix;
        if !name.starts_with(prefix.as_str()) || name.starts_with("__") {
            return Err(Failure::Prefix);
        }
        let topic = image.topics.topic_by_name(name).ok_or(Failure::Missing)?;
        let resource = Resource::topic(&**name);
        let option = |name| image.configs.option_value(&resource, name);
        if !option(ACCEPTS_DEAD_LETTERS).is_some_and(is_true) {
            return Err(Failure::NotEnabled);
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let index = source_index % count.max(1);
        let partition = topic.partitions.get(&index).filter(|it| it.has_leader());
        let log = self.replicas.log_config(&image, name);
        Ok(Target {
            name: TopicPartition::new(name.clone(), index),
            topic_id: topic.id,
            leader: partition.ok_or(Failure::NoLeader)?.leader,
            rules: BatchRules {
                bytes_max: log.max_message_bytes,
                compression: log.compression,
                is_compacted: log.compact,
            },
        })
    }

    /// Creates the topic if the options allow that. Waits a while until this broker has applied it.
    async fn create_topic(&self, name: &Arc<str>, source_index: i32) -> Result<(), Failure> {
        if !self
            .options
            .current()
            .config
            .errors_deadletterqueue_auto_create_topics_enable
        {
            return Err(Failure::Missing);
        }
        let options = [
            (ACCEPTS_DEAD_LETTERS, "true"),
            ("message.timestamp.type", "CreateTime"),
        ];
        let options = options.map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(name.into())
                .with_value(Some(value.into()))
        });
        let config = self.options.current();
        let replicas = config.config.default_replication_factor.try_into();
        let topic = CreatableTopic::default()
            .with_name(TopicName(name.to_string().into()))
            .with_num_partitions(config.config.num_partitions)
            .with_replication_factor(replicas.unwrap_or(i16::MAX))
            .with_configs(options.into());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(TIMEOUT_MS.into());
        let response = self.controller.call(&request, TIMEOUT).await;
        let response = response.map_err(|error| Failure::NotCreated(error.to_string()))?;
        for result in response.topics {
            match ErrorCode::check(result.error_code) {
                Ok(()) => info!(topic = &**name, "created a dead-letter topic"),
                Err(ErrorCode::TopicAlreadyExists) => {}
                Err(code) => {
                    let why = result
                        .error_message
                        .as_deref()
                        .unwrap_or_else(|| code.message());
                    return Err(Failure::NotCreated(why.to_owned()));
                }
            }
        }
        let is_served = || match self.target(name, source_index) {
            Ok(it) if it.leader == self.node => {
                let partition = self.replicas.partition(it.topic_id, it.name.partition);
                partition.is_some_and(|it| it.check_leader(-1).is_ok())
            }
            found => !matches!(found, Err(Failure::Missing)),
        };
        let deadline = clock::now() + TIMEOUT;
        let mut backoff = Backoff::doubling(POLL_DELAY);
        while !is_served() && clock::now() < deadline {
            clock::sleep(backoff.next_delay(64 * POLL_DELAY)).await;
        }
        Ok(())
    }

    /// Reads the original records and builds the next batch. They are read even if keys and values
    /// are not copied, to find out which offsets belong to transaction markers.
    async fn next_batch(
        &self,
        source: TopicId,
        letters: &Letters,
        rules: BatchRules,
    ) -> Result<LetterBatch, Failure> {
        let partition = self.replicas.partition(source, letters.source.partition);
        let partition = partition.ok_or(Failure::NoSource)?;
        // Retention may have deleted the first records, but not the others.
        let first = letters
            .next_offset
            .max(partition.offsets().log_start_offset);
        let source =
            partition.wait_for_record_source(first, Access::Sequential, clock::now() + TIMEOUT);
        let source = source.await.map_err(|_| Failure::NoSource)?;
        let _permit = self.reads.acquire().await;
        let log = partition.clone();
        let letters = letters.clone();
        let build = move || read_and_build(&log, &source, &letters, rules);
        let built = partition.run_blocking_read(build).await;
        built.ok().flatten().ok_or(Failure::NoSource)
    }

    /// Appends a batch to a partition that this broker leads, and waits until it is committed.
    async fn append(&self, target: &Target, batch: Bytes) -> Result<(), Failure> {
        let partition = self
            .replicas
            .partition(target.topic_id, target.name.partition);
        let partition = partition.ok_or(Failure::NoLeader)?;
        let role = partition.check_leader(-1).map_err(|_| Failure::NoLeader)?;
        match append_locally(partition, role.leader_epoch, batch, TIMEOUT_MS).await {
            Ok(_) => Ok(()),
            Err(Rejected(it)) if matches!(it.reason, TooLarge(_) | LargerThanSegment(_)) => {
                Err(Failure::TooLarge)
            }
            Err(Rejected(it)) => Err(Failure::Refused(it.reason.to_string())),
            Err(Unavailable(fault)) => Err(Failure::Refused(fault.to_string())),
        }
    }

    /// Sends a batch to the leader on another broker, and waits until it is committed.
    async fn produce(&self, target: &Target, batch: Bytes) -> Result<(), Failure> {
        let to = PartitionName {
            topic: &target.name.topic,
            topic_id: target.topic_id,
            index: target.name.partition,
        };
        let appended = self.leaders.append(target.leader, to, batch, TIMEOUT_MS);
        match appended.await.ok_or(Failure::NoLeader)? {
            Ok(_) => Ok(()),
            Err(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                Err(Failure::TooLarge)
            }
            Err(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId) => {
                self.leaders.record_refusal(target.leader);
                Err(Failure::NoLeader)
            }
            Err(code) => Err(Failure::Refused(code.message().to_owned())),
        }
    }
}

/// Reads the originals of the next letters from `source`, and builds their batch. Returns `None` if
/// the originals must be downloaded first. This blocks on disk I/O.
fn read_and_build(
    log: &Partition,
    source: &RecordSource,
    letters: &Letters,
    rules: BatchRules,
) -> Result<Option<LetterBatch>, Fault> {
    let (reader, first) = source.reader_and_offset();
    let first = first.max(log.offsets().log_start_offset);
    let wanted = letters.offsets().take(BATCH_BYTES / READ_BYTES_PER_LETTER);
    let read_bytes = wanted.count() * READ_BYTES_PER_LETTER;
    let batches = match log.read_batches_in(reader, first, read_bytes) {
        // The segment has left the disk meanwhile, so the next attempt downloads it.
        Ok(batches) if batches.is_empty() && log.is_remote(first) => return Ok(None),
        Ok(batches) => batches,
        // Corrupt originals never become readable, and must not block the group. Letters without
        // copies can do without the originals in any case.
        Err(fault) if fault.is_corruption() || !letters.has_copies => Bytes::new(),
        Err(fault) => return Err(fault),
    };
    let originals = Originals {
        batches: &batches,
        inflated_bytes_max: log.reader().config().inflated_bytes_max,
    };
    Ok(Some(letters.first_batch(
        originals,
        rules,
        clock::wall_ms(),
    )))
}

/// How much of the source log is read for each remaining letter, so that a few letters cause no
/// large read. The first batch is always read whole.
const READ_BYTES_PER_LETTER: usize = 16 << 10;
