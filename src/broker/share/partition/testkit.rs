//! A share partition with a log, a clock and a coordinator that are plain data.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::acknowledge::{AcknowledgeType, Acknowledgements, Tally};
use super::acquire::{AcquireMode, Demand};
use super::state::SharePartition;
use barnabas_base::{LeaderEpoch, TopicId, Uuid};
use barnabas_config::BrokerConfig;
use barnabas_coordinator::share_settings::ShareSettings;
use barnabas_coordinator::share_state::{SharePartitionKey, StateBatch, StoredState, WriteState};
use barnabas_log::batch_list::ListedBatch;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::messages::share_acknowledge::AcknowledgementBatch;

pub(super) const LOCK: Duration = Duration::from_secs(30);

/// Acquired offsets with their delivery count.
pub(super) type Acquired = Vec<(RangeInclusive<i64>, i16)>;

/// The state at the share coordinator: a delivery count and a state for each offset.
#[derive(Default)]
pub(super) struct Coordinator {
    pub(super) start_offset: i64,
    pub(super) offsets: BTreeMap<i64, (i16, i8)>,
}

impl Coordinator {
    pub(super) fn store(&mut self, write: &WriteState) {
        for batch in &write.batches {
            for offset in batch.first_offset..=batch.last_offset {
                let stored = self.offsets.entry(offset).or_default();
                *stored = (*stored).max((batch.delivery_count, batch.delivery_state));
            }
        }
        self.start_offset = self.start_offset.max(write.start_offset);
        self.offsets = self.offsets.split_off(&self.start_offset);
    }

    pub(super) fn read(&self) -> StoredState {
        let offsets = self.offsets.iter();
        let batches = offsets.map(|(at, (count, state))| batch(*at..=*at, *state, *count));
        StoredState {
            state_epoch: 1,
            start_offset: self.start_offset,
            batches: batches.collect(),
        }
    }
}

pub(super) fn batch(offsets: RangeInclusive<i64>, state: i8, count: i16) -> StateBatch {
    StateBatch {
        first_offset: *offsets.start(),
        last_offset: *offsets.end(),
        delivery_state: state,
        delivery_count: count,
    }
}

pub(super) struct Story {
    pub(super) partition: SharePartition,
    pub(super) coordinator: Coordinator,
    pub(super) log: Vec<ListedBatch>,
    pub(super) log_start: i64,
    pub(super) now: Instant,
    pub(super) mode: AcquireMode,
    pub(super) batch_size: i64,
}

impl Story {
    /// Begins at offset 0 of a log with batches of these sizes, with Kafka's default options.
    pub(super) fn new(sizes: &[i64]) -> Self {
        let (config, _) = BrokerConfig::from_properties(&[]).unwrap();
        let settings = ShareSettings::of(&MetadataImage::default(), &config, "g");
        let coordinator = Coordinator::default();
        #[expect(clippy::disallowed_methods, reason = "an arbitrary origin")]
        let now = Instant::now();
        let mut story = Self {
            partition: SharePartition::load(&coordinator.read(), Arc::new(settings)),
            coordinator,
            log: Vec::new(),
            log_start: 0,
            now,
            mode: AcquireMode::BatchOptimized,
            batch_size: 500,
        };
        for size in sizes {
            let end = story.log_end();
            story.append(end..end + size, false);
        }
        story
    }

    pub(super) fn set(&mut self, change: impl FnOnce(&mut ShareSettings)) {
        let mut settings = self.partition.settings().clone();
        change(&mut settings);
        self.partition.set_settings(Arc::new(settings));
    }

    pub(super) fn log_end(&self) -> i64 {
        self.log.last().map_or(0, |it| it.offsets.end)
    }

    pub(super) fn append(&mut self, offsets: Range<i64>, is_aborted: bool) {
        self.log.push(ListedBatch {
            offsets,
            bytes: 0..0,
            is_aborted,
        });
    }

    /// Reads the log once, as far as the share partition wants it.
    pub(super) fn fetch(&mut self, member: &str, max_records: i64) -> Acquired {
        let Some(wanted) = self.partition.wanted(max_records) else {
            return Vec::new();
        };
        if wanted.offset < self.log_start {
            self.partition.skip_deleted(self.log_start);
            return Vec::new();
        }
        let rest = &self.log[self
            .log
            .partition_point(|it| it.offsets.end <= wanted.offset)..];
        let first = rest
            .first()
            .map_or(0, |it| it.offsets.start.max(wanted.offset));
        let covered = rest.partition_point(|it| it.offsets.end - first < wanted.span);
        let demand = Demand {
            member: member.into(),
            mode: self.mode,
            max_records,
            batch_size: self.batch_size,
        };
        let batches = &rest[..rest.len().min(covered + 1)];
        let acquired = self
            .partition
            .acquire(&demand, wanted.offset, batches, self.now);
        let ranges = acquired.iter();
        ranges
            .map(|it| (it.first_offset..=it.last_offset, it.delivery_count))
            .collect()
    }

    /// Applies acknowledgements without storing them.
    pub(super) fn apply(
        &mut self,
        member: &str,
        batches: &[(RangeInclusive<i64>, &[AcknowledgeType])],
    ) -> Result<Tally, Refusal> {
        let batches = batches.iter().map(|(offsets, types)| AcknowledgementBatch {
            first_offset: *offsets.start(),
            last_offset: *offsets.end(),
            acknowledge_types: types.iter().map(|it| *it as i8).collect(),
        });
        let batches: Vec<_> = batches.collect();
        let parsed = Acknowledgements::parse(&batches, true).unwrap();
        self.partition.acknowledge(member, parsed, self.now)
    }

    /// Applies an acknowledgement that must succeed, and stores it.
    #[track_caller]
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        offsets: RangeInclusive<i64>,
        kind: AcknowledgeType,
    ) -> WriteState {
        self.apply(member, &[(offsets, &[kind])]).unwrap();
        self.store()
    }

    pub(super) fn begin_write(&mut self) -> WriteState {
        let key = SharePartitionKey {
            group: "g".into(),
            topic_id: TopicId(Uuid::ONE),
            partition: 0,
        };
        self.partition.begin_write(key, LeaderEpoch(0))
    }

    pub(super) fn store(&mut self) -> WriteState {
        let write = self.begin_write();
        self.coordinator.store(&write);
        self.partition.commit_write(write.start_offset);
        write
    }

    /// Returns the number of records whose lock has ended.
    pub(super) fn sleep(&mut self, time: Duration) -> u64 {
        self.now += time;
        self.partition.expire_locks(self.now)
    }

    pub(super) fn load(&mut self, stored: &StoredState) {
        self.partition = SharePartition::load(stored, self.partition.settings.clone());
    }

    /// Continues with what the coordinator has, as a new leader does.
    pub(super) fn reload(&mut self) {
        self.load(&self.coordinator.read());
    }
}
