//! Reads from a cut where the groups were: it replays the saved records of `__consumer_offsets`
//! and `__share_group_state` by the rules of their coordinators, and keeps only what is asked for.
//!
//! A *cut* is a snapshot of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use super::download::{Damage, Download, Part, Tolerance};
use super::loading::LoadSource;
use super::patience::Patience;
use super::reading::Selection;
use super::topic::{GroupOffset, GroupOffsets};
use crate::archive::Archive;
use crate::catalog::{CUTS, CutName};
use crate::cut::Cut;
use crate::fault::Fault;
use barnabas_base::TopicId;
use barnabas_coordinator::entry::{JournalEntry, StoredRecord};
use barnabas_coordinator::group::records::GroupRecord;
use barnabas_coordinator::load::visit_entries;
use barnabas_coordinator::share_state::records::StateRecord;
use barnabas_coordinator::share_state::requests::NO_START_OFFSET;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC};
use barnabas_os::clock;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::record::RECORD_BYTES_MAX;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The groups that had offsets for the one topic of `selection`, and what was left out of their
/// records. `next` is the complete cut that follows that of `selection`.
///
/// Groups go on committing between the last cut of a topic and its deletion, and would process those
/// records again. So if the topic is gone in the next cut, the commits in there count too.
pub async fn offsets_of_topic(
    source: &LoadSource<'_>,
    selection: &Selection<'_>,
    next: Option<CutName>,
) -> Result<(Vec<GroupOffsets>, Damage), Fault> {
    let Some(topic) = selection.logs.first().map(|it| &it.partition) else {
        return Ok((Vec::new(), Damage::default()));
    };
    let mut history = TopicHistory {
        name: &topic.name,
        id: topic.id,
        commits: BTreeMap::new(),
        share_starts: Positions::new(),
    };
    let damage = history.read(source, selection.cut, None).await?;
    if let Some(next) = next {
        match history
            .read_until_deletion(source, selection.cut, next)
            .await
        {
            // What was read up to the damage is a state that the groups once had.
            Err(fault) if fault.is_loss() => {}
            result => result?,
        }
    }
    let commits = history.commits.into_values();
    let mut committed = Positions::from_iter(commits.flat_map(|it| it.committed));
    // A coordinator can miss the deletion of an earlier topic of the same name.
    committed.retain(|_, it| [TopicId::ZERO, topic.id].contains(&it.topic_id));
    let mut groups = by_group(committed, selection, false);
    groups.extend(by_group(history.share_starts, selection, true));
    Ok((groups, damage))
}

/// Waits for the first complete cut after `last` that lacks a topic, and returns `None` if there is
/// none by the deadline.
pub async fn wait_for_cut_without(
    archive: &Archive,
    topic: TopicId,
    mut last: CutName,
    deadline: Instant,
) -> Result<Option<CutName>, Fault> {
    loop {
        let cuts = Patience::Brief.retry(|| archive.list(CUTS)).await?.cuts;
        if let Some(&name) = cuts.iter().find(|it| it.is_complete && **it > last) {
            let cut = Patience::Brief.retry(|| archive.read_cut(name)).await?;
            if cut.logs.iter().all(|it| it.partition.id != topic) {
                return Ok(Some(name));
            }
            last = name;
        } else if clock::now() < deadline {
            clock::sleep(POLL_INTERVAL).await;
        } else {
            return Ok(None);
        }
    }
}

/// The ids of all groups in the saved records, or `None` if those have more than `bytes_max`.
pub async fn group_ids(
    archive: &Archive,
    cut: &Cut,
    bytes_max: i64,
) -> Result<Option<BTreeSet<Arc<str>>>, Fault> {
    let logs = Selection::new(cut, Some(GROUP_METADATA_TOPIC));
    if logs.bytes() > bytes_max {
        return Ok(None);
    }
    let mut ids = BTreeSet::new();
    let source = LoadSource {
        archive,
        tolerance: Tolerance::default(),
        patience: Patience::Brief,
        progress: &|_, _| {},
    };
    replay::<GroupRecord>(&source, &logs, None, |_, entry| {
        if let Some(JournalEntry::Record(record) | JournalEntry::Transactional(_, record)) = entry {
            ids.insert(record.group().clone());
        }
    })
    .await?;
    Ok(Some(ids))
}

/// Passes each entry of the selected logs to `visit`, with the index of its partition, and `None`
/// for each lost range. It skips what an `earlier` cut has too.
async fn replay<R: StoredRecord>(
    source: &LoadSource<'_>,
    logs: &Selection<'_>,
    earlier: Option<&Cut>,
    mut visit: impl FnMut(i32, Option<JournalEntry<R>>),
) -> Result<Damage, Fault> {
    let starts = Vec::from_iter(logs.logs.iter().map(|log| {
        let mut earlier = earlier.iter().flat_map(|it| &it.logs);
        earlier
            .find(|it| it.partition == log.partition)
            .map_or(0, |it| it.copy.end)
    }));
    let (sender, mut receiver) = mpsc::channel::<Part>(1);
    let decode = async {
        while let Some(part) = receiver.recv().await {
            for piece in part.pieces {
                let at = piece.log;
                let log = logs.logs[at];
                let Some(batches) = piece.batches else {
                    if piece.offsets.end > starts[at] {
                        visit(log.partition.partition, None);
                    }
                    continue;
                };
                let name = log.name();
                let mut visit = |entry| visit(log.partition.partition, Some(entry));
                for batch in AnyBatches::new(&batches) {
                    let batch = batch.or(Err(Fault::Malformed))?;
                    if batch.last_offset() >= starts[at] {
                        visit_entries(&batch, RECORD_BYTES_MAX, &name, &mut visit)
                            .or(Err(Fault::Batch(batch.last_offset())))?;
                    }
                }
            }
        }
        Ok(())
    };
    let mut download = Download::of(logs);
    download.tolerance = source.tolerance.clone();
    download.patience = source.patience;
    let read = download.run(source.archive, sender, source.progress);
    let (damage, ()) = tokio::try_join!(read, decode)?;
    Ok(damage)
}

/// What the coordinators have stored about one topic.
struct TopicHistory<'a> {
    name: &'a str,
    id: TopicId,
    /// By partition of `__consumer_offsets`.
    commits: BTreeMap<i32, Commits>,
    share_starts: Positions,
}

impl TopicHistory<'_> {
    /// Continues after the `last` cut with the `next` one, if the topic was deleted between them.
    async fn read_until_deletion(
        &mut self,
        source: &LoadSource<'_>,
        last: &Cut,
        next: CutName,
    ) -> Result<(), Fault> {
        // After a restore of the whole cluster, the logs of the coordinators have another history.
        if next.id.generation != last.id.generation {
            return Ok(());
        }
        let read = || source.archive.read_cut(next);
        let next = source.patience.read(source.archive, read).await?;
        if next.logs.iter().any(|it| it.partition.id == self.id) {
            return Ok(());
        }
        self.read(source, &next, Some(last)).await.map(drop)
    }

    /// Replays the coordinators' logs in a cut. After the `last` cut of the topic, this leaves out
    /// the tombstones that its deletion has caused, and the commits for a new topic of its name.
    async fn read(
        &mut self,
        source: &LoadSource<'_>,
        cut: &Cut,
        last: Option<&Cut>,
    ) -> Result<Damage, Fault> {
        let logs = Selection::new(cut, Some(GROUP_METADATA_TOPIC));
        let mut damage = replay(source, &logs, last, |partition, entry| {
            let commits = self.commits.entry(partition).or_default();
            match entry {
                // The lost records may have aborted these transactions.
                None => commits.pending.clear(),
                Some(entry) if last.is_none() || is_progress_in(&entry, self.id) => {
                    commits.replay(entry, self.name);
                }
                Some(_) => {}
            }
        })
        .await?;
        let logs = Selection::new(cut, Some(SHARE_GROUP_STATE_TOPIC));
        let of_share_groups = replay(source, &logs, last, |_, entry| {
            let Some(entry) = entry else { return };
            let is_tombstone =
                matches!(entry, JournalEntry::Record(StateRecord::Snapshot(_, None)));
            if last.is_none() || !is_tombstone {
                replay_share_state(&mut self.share_starts, entry, self.id);
            }
        });
        damage.extend(of_share_groups.await?);
        Ok(damage)
    }
}

/// Whether an entry is a commit for this very topic, or the end of a transaction.
fn is_progress_in(entry: &JournalEntry<GroupRecord>, topic: TopicId) -> bool {
    match entry {
        JournalEntry::Record(record) | JournalEntry::Transactional(_, record) => {
            matches!(record, GroupRecord::OffsetCommit(_, Some(it)) if it.topic_id == topic)
        }
        JournalEntry::EndTransaction { .. } => true,
    }
}

/// Positions in one topic, by group id and partition.
type Positions = BTreeMap<(Arc<str>, i32), Position>;

#[derive(Default)]
struct Position {
    offset: i64,
    metadata: Arc<str>,
    topic_id: TopicId,
    /// The number of earlier commits in the log.
    order: u64,
}

/// The offsets for one topic in one partition of `__consumer_offsets`.
#[derive(Default)]
struct Commits {
    committed: Positions,
    /// The offsets of open transactions, by producer id. What is left here at the end does not count.
    pending: BTreeMap<i64, Positions>,
    count: u64,
}

impl Commits {
    fn replay(&mut self, entry: JournalEntry<GroupRecord>, topic: &str) {
        match entry {
            JournalEntry::Record(record) => self.store(record, None, topic),
            JournalEntry::Transactional(producer, record) => {
                self.store(record, Some(producer.id.0), topic);
            }
            JournalEntry::EndTransaction {
                producer,
                committed,
                ..
            } => {
                let pending = self.pending.remove(&producer.id.0).filter(|_| committed);
                for (key, position) in pending.into_iter().flatten() {
                    // The later commit wins, even if the transaction of the earlier one ends last.
                    if self
                        .committed
                        .get(&key)
                        .is_none_or(|it| it.order < position.order)
                    {
                        self.committed.insert(key, position);
                    }
                }
            }
        }
    }

    fn store(&mut self, record: GroupRecord, producer: Option<i64>, topic: &str) {
        let GroupRecord::OffsetCommit(key, value) = record else {
            return;
        };
        if &*key.topic != topic {
            return;
        }
        let key = (key.group, key.partition);
        let Some(value) = value else {
            self.committed.remove(&key);
            for pending in self.pending.values_mut() {
                pending.remove(&key);
            }
            return;
        };
        let position = Position {
            offset: value.offset,
            metadata: value.metadata,
            topic_id: value.topic_id,
            order: self.count,
        };
        self.count += 1;
        match producer {
            Some(id) => self.pending.entry(id).or_default().insert(key, position),
            None => self.committed.insert(key, position),
        };
    }
}

fn replay_share_state(starts: &mut Positions, entry: JournalEntry<StateRecord>, topic: TopicId) {
    let JournalEntry::Record(record) = entry else {
        return;
    };
    let (key, offset) = match record {
        StateRecord::Snapshot(key, value) => {
            (key, value.map_or(NO_START_OFFSET, |it| it.start_offset))
        }
        StateRecord::Update(_, update) if update.start_offset == NO_START_OFFSET => return,
        StateRecord::Update(key, update) => (key, update.start_offset),
    };
    if key.topic_id == topic {
        starts.entry((key.group, key.partition)).or_default().offset = offset;
    }
}

/// Sorts the positions into groups. Those without an offset or a saved partition are left out.
fn by_group(
    positions: Positions,
    topic: &Selection<'_>,
    is_share_group: bool,
) -> Vec<GroupOffsets> {
    let ends = topic
        .logs
        .iter()
        .map(|it| (it.partition.partition, it.copy.end));
    let ends = BTreeMap::from_iter(ends);
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for ((group, partition), position) in positions {
        if let Some(&end) = ends.get(&partition).filter(|_| position.offset >= 0) {
            groups.entry(group).or_default().push(GroupOffset {
                partition,
                // A group can have read records that the cut lacks. It must not skip the new ones
                // that get those offsets.
                offset: position.offset.min(end),
                metadata: position.metadata.to_string(),
            });
        }
    }
    let groups = groups.into_iter().map(|(id, partitions)| GroupOffsets {
        id: id.to_string(),
        is_share_group,
        partitions,
    });
    groups.collect()
}
