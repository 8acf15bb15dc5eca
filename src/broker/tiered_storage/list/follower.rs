//! Keeps the state of each partition of `__remote_log_metadata` that this broker needs. Nothing is
//! read until a job asks for it, so a start does not wait for that topic.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::record::{ListRecord, list_partition_of};
use super::state::{ListState, PartitionSegments};
use super::transport::{Read, Target, Transport};
use super::{batch_of, snapshot};
use crate::fault::Fault;
use barnabas_base::TopicId;
use barnabas_base::logging::{error, warn};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::disk::Disk;
use barnabas_os::{clock, tasks};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_quorum::PublishedImage;

const LOGGER: &str = "barnabas::tiered::list::follower";

/// The number of records after which a new snapshot is written.
const SNAPSHOT_INTERVAL: i64 = 10_000;
/// The pauses before the attempts to read an appended record back. A new leader cannot be read for
/// a moment.
const READ_BACK_DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// A topic id and a partition index.
pub(crate) type PartitionKey = (TopicId, i32);

/// How old the state may be that a job works with.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Freshness {
    /// Any state that was once complete.
    Loaded,
    /// A state whose read has begun after this time.
    After(Instant),
}

/// This broker's view of `__remote_log_metadata`.
pub(crate) struct SegmentList {
    transport: Transport,
    metadata: watch::Receiver<PublishedImage>,
    snapshot_dir: Option<PathBuf>,
    followed: Mutex<BTreeMap<PartitionKey, Arc<Followed>>>,
}

/// One partition of `__remote_log_metadata`.
#[derive(Default)]
pub(crate) struct Followed {
    /// `None` until the partition has been read to its end once, because a part of it would show
    /// holes that do not exist.
    state: Mutex<Option<ListState>>,
    reading: tokio::sync::Mutex<Reading>,
}

/// The progress of reading one partition. Its lock lets only one job read at a time.
#[derive(Default)]
struct Reading {
    /// Jobs that have waited for a read share its result.
    last: Option<LastRead>,
    /// The state during the first read.
    incomplete: Option<ListState>,
    /// The offset up to which the snapshot file has the state.
    snapshot_offset: i64,
}

struct LastRead {
    begun: Instant,
    result: Result<(), Fault>,
}

impl Followed {
    /// Looks at the state. Fails while the partition is read again from its beginning.
    pub(crate) fn with_state<T>(&self, look: impl FnOnce(&ListState) -> T) -> Result<T, Fault> {
        let state = self.state.lock();
        let loading = || Fault::List("it is being read".to_owned());
        state.as_ref().map(look).ok_or_else(loading)
    }

    pub(crate) fn with_partition<T>(
        &self,
        key: PartitionKey,
        look: impl FnOnce(&PartitionSegments) -> T,
    ) -> Result<T, Fault> {
        self.with_state(|state| match state.partitions.get(&key) {
            Some(segments) => look(segments),
            None => look(&PartitionSegments::default()),
        })
    }
}

impl SegmentList {
    pub(crate) fn new(
        transport: Transport,
        metadata: watch::Receiver<PublishedImage>,
        snapshot_dir: Option<PathBuf>,
    ) -> Self {
        Self {
            transport,
            metadata,
            snapshot_dir,
            followed: Mutex::default(),
        }
    }

    /// The id of the topic and the number of its partitions, once it exists.
    pub(crate) fn topic(&self) -> Option<(TopicId, usize)> {
        let published = self.metadata.borrow();
        let topic = published
            .image
            .topics
            .topic_by_name(REMOTE_LOG_METADATA_TOPIC)?;
        Some((topic.id, topic.partitions.len()))
    }

    fn target(&self, (topic, index): PartitionKey) -> Result<Target, Fault> {
        let published = self.metadata.borrow();
        let partition = published.image.partition_by_id(topic, index);
        let partition = partition.ok_or_else(|| Fault::List("it was deleted".to_owned()))?;
        Ok(Target {
            topic,
            index,
            leader: partition.leader,
            epoch: partition.leader_epoch,
        })
    }

    fn list_partition_for(&self, key: PartitionKey) -> Option<PartitionKey> {
        let (topic, count) = self.topic()?;
        Some((topic, list_partition_of(key, count)))
    }

    /// The time of the last election of a partition of the list that may have lost records, if it
    /// is after the last rebuild of the quorum. A crash is no such case, because the topic syncs
    /// every record.
    fn last_loss_ms(&self, (topic, index): PartitionKey) -> Option<i64> {
        let published = self.metadata.borrow();
        let partition = published.image.partition_by_id(topic, index)?;
        let loss = partition.unclean_elections.last()?;
        (!partition.leader_epoch.is_rebuilt_since(loss.leader_epoch)).then_some(loss.timestamp)
    }

    /// [`Self::last_loss_ms`] of the part of the list that has the segments of `key`.
    pub(crate) fn last_loss_ms_for(&self, key: PartitionKey) -> Option<i64> {
        self.last_loss_ms(self.list_partition_for(key)?)
    }

    /// Whether any part of the list has a [`Self::last_loss_ms`].
    pub(crate) fn may_have_lost_records(&self) -> bool {
        self.topic().is_some_and(|(topic, count)| {
            let mut indexes = (0..).take(count);
            indexes.any(|index| self.last_loss_ms((topic, index)).is_some())
        })
    }

    /// Reads the partition of `__remote_log_metadata` that has the segments of `key`. The state is
    /// empty if that topic does not exist.
    pub(crate) async fn read_for(
        &self,
        key: PartitionKey,
        freshness: Freshness,
    ) -> Result<Arc<Followed>, Fault> {
        match self.list_partition_for(key) {
            Some(list_partition) => self.read(list_partition, freshness).await,
            None => Ok(Arc::new(Followed {
                state: Mutex::new(Some(ListState::default())),
                ..Followed::default()
            })),
        }
    }

    /// Reads one partition of `__remote_log_metadata` up to its high watermark, unless its state is
    /// fresh enough.
    pub(crate) async fn read(
        &self,
        list_partition: PartitionKey,
        freshness: Freshness,
    ) -> Result<Arc<Followed>, Fault> {
        let followed = {
            let mut all = self.followed.lock();
            all.retain(|(topic, _), _| *topic == list_partition.0);
            all.entry(list_partition).or_default().clone()
        };
        let since = match freshness {
            Freshness::Loaded if followed.state.lock().is_some() => return Ok(followed),
            Freshness::Loaded => clock::now(),
            Freshness::After(since) => since,
        };
        let mut reading = followed.reading.lock().await;
        let result = match &reading.last {
            Some(last) if last.begun > since => last.result.clone(),
            Some(_) | None => {
                let begun = clock::now();
                let result = self.catch_up(list_partition, &followed, &mut reading).await;
                reading.last = Some(LastRead {
                    begun,
                    result: result.clone(),
                });
                result
            }
        };
        drop(reading);
        result.map(|()| followed)
    }

    /// Applies new batches until the state reaches the high watermark. Starts again at offset 0 if
    /// the partition has lost records that were already applied.
    async fn catch_up(
        &self,
        list_partition: PartitionKey,
        followed: &Followed,
        reading: &mut Reading,
    ) -> Result<(), Fault> {
        let target = self.target(list_partition)?;
        if followed.state.lock().is_none() && reading.incomplete.is_none() {
            let state = self.load_snapshot(&target).await.unwrap_or_default();
            reading.snapshot_offset = state.next_offset;
            reading.incomplete = Some(state);
        }
        loop {
            let position = |it: &mut ListState| (it.next_offset, it.last_epoch);
            let (offset, last_epoch) = change_state(followed, reading, position);
            let Read::Batches {
                bytes,
                high_watermark,
            } = self.transport.read(&target, offset, last_epoch).await?
            else {
                if offset == 0 {
                    return Err(target.fault("its first records are deleted"));
                }
                error!(
                    partition = target.index,
                    data_at_risk = true,
                    "{REMOTE_LOG_METADATA_TOPIC} has lost records, and is read again"
                );
                *followed.state.lock() = None;
                reading.incomplete = Some(ListState::default());
                reading.snapshot_offset = 0;
                continue;
            };
            let apply = |it: &mut ListState| it.apply_batches(&bytes).map(|n| (n, it.next_offset));
            let (unknown, next_offset) = change_state(followed, reading, apply)
                .map_err(|at| target.fault(format_args!("the batch at offset {at} is damaged")))?;
            if unknown > 0 {
                warn!(
                    partition = target.index,
                    offset, unknown, "ignoring unknown records in {REMOTE_LOG_METADATA_TOPIC}"
                );
            }
            if next_offset >= high_watermark {
                if let Some(state) = reading.incomplete.take() {
                    *followed.state.lock() = Some(state);
                }
                if next_offset - reading.snapshot_offset >= SNAPSHOT_INTERVAL {
                    reading.snapshot_offset = next_offset;
                    self.store_snapshot(&target, followed).await;
                }
                return Ok(());
            } else if next_offset == offset {
                return Err(target.fault(format_args!("no batch can be read at offset {offset}")));
            }
        }
    }

    fn snapshot_path(&self, target: &Target) -> Option<PathBuf> {
        Some(
            self.snapshot_dir
                .as_ref()?
                .join(format!("list-{}", target.index)),
        )
    }

    async fn load_snapshot(&self, target: &Target) -> Option<ListState> {
        let path = self.snapshot_path(target)?;
        let topic = target.topic;
        let load = move || snapshot::decode(&Disk.read(&path).ok()?, topic);
        tasks::spawn_blocking(load).await.ok()?
    }

    /// A failure costs only time at the next start.
    async fn store_snapshot(&self, target: &Target, followed: &Followed) -> Option<()> {
        let path = self.snapshot_path(target)?;
        let topic = target.topic;
        let state = followed.with_state(ListState::clone).ok()?;
        let store = move || {
            Disk.create_dir_all(path.parent()?).ok()?;
            Disk.replace_without_sync(&path, &snapshot::encode(&state, topic))
                .ok()
        };
        tasks::spawn_blocking(store).await.ok()?
    }

    /// Appends records about one partition of a topic, and reads them back.
    pub(crate) async fn append(
        &self,
        key: PartitionKey,
        records: &[ListRecord],
    ) -> Result<Arc<Followed>, Fault> {
        let list_partition = self.list_partition_for(key);
        let list_partition =
            list_partition.ok_or_else(|| Fault::List("it does not exist".to_owned()))?;
        let target = self.target(list_partition)?;
        let offset = self.write(list_partition, records).await?;
        for delay in READ_BACK_DELAYS {
            if !delay.is_zero() {
                clock::sleep(delay).await;
            }
            if let Ok(followed) = self
                .read(list_partition, Freshness::After(clock::now()))
                .await
                && followed.with_state(|it| it.next_offset > offset)?
            {
                return Ok(followed);
            }
        }
        Err(target.fault("a written record cannot be read back"))
    }

    /// Appends records to one partition of `__remote_log_metadata`, and returns one of their
    /// offsets.
    pub(crate) async fn write(
        &self,
        list_partition: PartitionKey,
        records: &[ListRecord],
    ) -> Result<i64, Fault> {
        let target = self.target(list_partition)?;
        self.transport.append(&target, batch_of(records)).await
    }

    /// The records of the batch at an offset; none if the partition ends before it.
    pub(crate) async fn records_at(
        &self,
        list_partition: PartitionKey,
        offset: i64,
    ) -> Result<Vec<ListRecord>, Fault> {
        let target = self.target(list_partition)?;
        let mut records = Vec::new();
        let Read::Batches { bytes, .. } = self.transport.read(&target, offset, None).await? else {
            return Ok(records);
        };
        let Some(Ok(batch)) = AnyBatches::new(&bytes).next() else {
            // A new leader may have the record above its high watermark.
            return match self.transport.read(&target, offset + 1, None).await? {
                Read::Truncated => Ok(records),
                Read::Batches { .. } => Err(target.fault("its new leader waits for the followers")),
            };
        };
        let mut keep = |record: &ListRecord| records.push(record.clone());
        let applied = ListState::default().apply_and_inspect(batch.bytes(), &mut keep);
        applied
            .map_err(|_| target.fault(format_args!("the batch at offset {offset} is damaged")))?;
        Ok(records)
    }
}

/// Applies `change` to the incomplete state during the first read, and else to the shared one.
fn change_state<T>(
    followed: &Followed,
    reading: &mut Reading,
    change: impl FnOnce(&mut ListState) -> T,
) -> T {
    match &mut reading.incomplete {
        Some(state) => change(state),
        None => change(followed.state.lock().get_or_insert_default()),
    }
}
