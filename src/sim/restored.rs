//! The logs that a restore would load from a complete cut, and their comparison with the real ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tokio::sync::mpsc;

use super::checks::last_committed_values;
use super::consumer::GROUP;
use super::history::{Acknowledged, History};
use super::keyed_producer::{COMPACTED_TOPIC, TIERED_TOPIC, record_at};
use super::stored::{StoredLog, segments, stored_log};
use super::topics::{PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use super::transactional_producer::group_of;
use super::world::World;
use barnabas_backup::catalog::{Catalog, CutName};
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::Selection;
use barnabas_backup::{Archive, Fault};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::record::Records;

/// The key and the value at each offset.
type Contents = BTreeMap<i64, (Vec<u8>, Option<Vec<u8>>)>;

pub(super) struct Restored {
    cut: Cut,
    /// The batches of each log of the cut, by their last offsets.
    logs: Vec<StoredLog>,
}

/// Checks cuts against the history, and against the disks of the settled cluster.
pub(super) fn check<'a>(world: &World, cuts: impl Iterator<Item = &'a Restored>) {
    let history = world.history.borrow();
    let mut real_logs = BTreeMap::new();
    for restored in cuts {
        let name = restored.cut.name();
        let missing = restored.first_missing(&history, name.time_ms);
        assert!(missing.is_none(), "stale cut: {name} lacks {missing:?}");
        restored.check_transactions_and_offset(&history);
        for (saved, log) in restored.cut.logs.iter().zip(&restored.logs) {
            let topic = saved.partition.name.as_str();
            let index = saved.partition.partition;
            let real = real_logs
                .entry((topic, index))
                .or_insert_with(|| real_log(world, topic, index));
            let found = contents(log);
            let place = format!("{topic}-{index} in {name}");
            check_log(topic, saved.log_start..saved.copy.end, &found, real, &place);
            if topic == COMPACTED_TOPIC {
                check_keys(world, saved.copy.end, &found, &place);
            }
        }
    }
}

impl Restored {
    pub(super) async fn read(archive: &Archive, name: CutName) -> Result<Self, Fault> {
        let cut = archive.read_cut(name).await?;
        let selection = Selection::new(&cut, None);
        let (sender, mut receiver) = mpsc::channel(1 << 16);
        selection
            .read_segments(archive, sender.clone(), &|_, _| ())
            .await?;
        selection.read(archive, sender, &|_, _| ()).await?;
        let mut logs = vec![StoredLog::new(); cut.logs.len()];
        for (at, bytes) in std::iter::from_fn(|| receiver.try_recv().ok()).flatten() {
            for batch in Batches::new(&bytes).map(Result::unwrap) {
                let is_next = logs[at].range(batch.header.base_offset..).next().is_none();
                assert!(
                    is_next,
                    "record out of order: {} in {name}",
                    cut.logs[at].name()
                );
                logs[at].insert(batch.header.last_offset(), batch.bytes().to_vec());
            }
        }
        Ok(Self { cut, logs })
    }

    pub(super) fn check_objects(&self, catalog: &Catalog) {
        let all = Selection::new(&self.cut, None);
        let checked = all
            .check_packs(catalog)
            .and_then(|()| all.check_segments(catalog));
        checked.unwrap_or_else(|fault| panic!("lost object: {}: {fault}", self.cut.name()));
    }

    /// The first operation that was acknowledged before a time, and that the cut lacks.
    pub(super) fn first_missing(&self, history: &History, before_ms: i64) -> Option<Acknowledged> {
        let transactions = self.transactions(0);
        let committed = self.group_offsets().remove(GROUP);
        let is_late_commit = committed.is_some_and(|it| history.is_unanswered_commit(0, it));
        let earlier = history.acknowledged.iter().filter(|it| it.0 < before_ms);
        earlier.map(|it| it.1).find(|it| match *it {
            Acknowledged::Batch {
                topic,
                partition,
                offset,
            } => self.end(topic, partition) <= offset,
            Acknowledged::Transaction(number) => !transactions.contains(&number),
            Acknowledged::Commit(offset) => committed < Some(offset) && !is_late_commit,
        })
    }

    fn check_transactions_and_offset(&self, history: &History) {
        let name = self.cut.name();
        let offsets = self.group_offsets();
        let has_offset = |number: &usize| offsets.contains_key(group_of(*number).as_str());
        let with_offsets =
            BTreeSet::from_iter((0..history.transactions.count()).filter(has_offset));
        history.transactions.check_requested(&with_offsets);
        for index in 0..PARTITIONS {
            assert_eq!(
                self.transactions(index),
                with_offsets,
                "torn transaction: partition {index} and the offsets in {name}"
            );
        }
        let offset = offsets.get(GROUP);
        let end = self.end(TOPIC, 0);
        assert!(
            offset <= Some(&end),
            "skipped records: a group is at {offset:?} of {end} in {name}"
        );
    }

    fn position(&self, topic: &str, index: i32) -> Option<usize> {
        let mut partitions = self.cut.logs.iter().map(|it| &it.partition);
        partitions.position(|it| it.name == topic && it.partition == index)
    }

    fn end(&self, topic: &str, index: i32) -> i64 {
        self.position(topic, index)
            .map_or(0, |at| self.cut.logs[at].copy.end)
    }

    /// The last value of each key, without the open transactions, which a restore aborts.
    fn committed(&self, topic: &str, index: i32) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let values = self
            .position(topic, index)
            .map(|at| last_committed_values(&self.logs[at]));
        values
            .into_iter()
            .flatten()
            .filter_map(|(key, (_, value))| Some((key, value?)))
    }

    fn transactions(&self, index: i32) -> BTreeSet<usize> {
        let records = self.committed(TRANSACTIONAL_TOPIC, index);
        records
            .map(|it| usize::from_be_bytes(it.1.try_into().unwrap()))
            .collect()
    }

    /// Each group commits for one partition. Keys and values begin with a version of two bytes.
    fn group_offsets(&self) -> BTreeMap<String, i64> {
        let parse = |(key, value): (Vec<u8>, Vec<u8>)| {
            let (len, rest) = key.strip_prefix(&[0, 1])?.split_first_chunk()?;
            let group = str::from_utf8(&rest[..u16::from_be_bytes(*len).into()]).ok()?;
            Some((
                group.to_owned(),
                i64::from_be_bytes(*value[2..].first_chunk()?),
            ))
        };
        self.committed(GROUP_METADATA_TOPIC, 0)
            .filter_map(parse)
            .collect()
    }
}

fn check_log(topic: &str, offsets: Range<i64>, found: &Contents, real: &Contents, place: &str) {
    /// The retention of the tiered topic keeps at least so many records.
    const RETAINED: i64 = 10;
    let start_max = if topic == TIERED_TOPIC {
        (offsets.end - RETAINED).max(0)
    } else {
        0
    };
    assert!(
        offsets.start <= start_max,
        "lost record: {place} has only {offsets:?}"
    );
    for (offset, record) in found {
        let was_compacted = topic == GROUP_METADATA_TOPIC && real.range(offset..).next().is_some();
        let is_real = real.get(offset).map_or(was_compacted, |it| it == record);
        assert!(
            is_real && offsets.contains(offset),
            "foreign record: offset {offset} of {place}"
        );
    }
    let may_have_gaps = [COMPACTED_TOPIC, GROUP_METADATA_TOPIC].contains(&topic);
    assert!(
        may_have_gaps || found.keys().copied().eq(offsets),
        "offsets have a gap: {place}"
    );
}

fn check_keys(world: &World, end: i64, found: &Contents, place: &str) {
    let values = BTreeMap::from_iter(found.values().cloned());
    for (key, expected) in BTreeMap::from_iter((0..end).map(record_at)) {
        let value = values.get(&key).cloned().flatten();
        let name = key.escape_ascii();
        if expected.is_some() {
            assert!(value == expected, "lost key: {name} of {place}");
        } else {
            assert!(
                value.is_none() || has_missed_tombstone(world, &key),
                "a deleted key is back: {name} of {place}"
            );
        }
    }
}

/// As in Kafka, a replica that lags for longer than `delete.retention.ms` can keep a deleted key.
fn has_missed_tombstone(world: &World, key: &[u8]) -> bool {
    let image = world.image();
    image
        .partition(COMPACTED_TOPIC, 0)
        .unwrap()
        .replicas
        .iter()
        .any(|id| {
            let log = stored_log(world.cluster.node(id.0), &format!("{COMPACTED_TOPIC}-0"));
            last_committed_values(&log)
                .get(key)
                .is_some_and(|it| it.1.is_some())
        })
}

fn real_log(world: &World, topic: &str, index: i32) -> Contents {
    let leader = world.image().partition(topic, index).unwrap().leader.0;
    let node = world.cluster.node(leader);
    let dir = format!("{topic}-{index}");
    let log = stored_log(node, &dir);
    if [COMPACTED_TOPIC, TIERED_TOPIC].contains(&topic) {
        let last = log.keys().next_back().copied();
        let last = last.unwrap_or_else(|| segments(node, &dir).pop_last().unwrap().0 - 1);
        return (0..=last).map(|it| (it, record_at(it))).collect();
    }
    contents(&log)
}

fn contents(log: &StoredLog) -> Contents {
    let mut contents = Contents::new();
    for batch in log.values().map(|it| Batch::parse(it).unwrap()) {
        for record in Records::decompress(&batch, u64::MAX)
            .unwrap()
            .iter()
            .map(Result::unwrap)
        {
            let offset = batch.header.base_offset + i64::from(record.offset_delta);
            contents.insert(
                offset,
                (
                    record.key.unwrap_or_default().to_vec(),
                    record.value.map(Vec::from),
                ),
            );
        }
    }
    contents
}
