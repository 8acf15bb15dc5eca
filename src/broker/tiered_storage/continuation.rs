//! Lets a leader whose log ends before the records in the store continue after them, as a new
//! follower does. That happens after the loss of its disk, an unclean election, or a restore.
//!
//! Such a leader is *held*: it serves no clients until this is decided, so that no offset is used
//! twice. A log is continued only if it has no records of a later epoch than the remote ones.
//! Otherwise it has replaced them, and their segments stay hidden until they expire.
//!
//! A *rebuild* is the creation of a new metadata quorum after the old one was lost. The *history*
//! of a remote segment has the log start offset, leader epochs and producer state at its end.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::cover::Cover;
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::list::state::{PartitionSegments, RemoteSegment, Segments};
use crate::storage::{TieredStorage, name_of};
use barnabas_base::logging::{info, warn};
use barnabas_base::{LeaderEpoch, ProducerId};
use barnabas_coordinator::entry::Producer;
use barnabas_coordinator::marker_batch;
use barnabas_log::leader_epochs::LeaderEpochs;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::LeaderRecovery;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;
use barnabas_replica::{MARKERS_MAX, TransactionVerification};

const LOGGER: &str = "barnabas::tiered::continuation";

const RETRY_DELAY_MIN: Duration = Duration::from_millis(10);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);
/// How long a leader waits for `__remote_log_metadata` before it searches the store instead, which
/// takes a request for each segment.
const WAIT_FOR_LIST: Duration = Duration::from_secs(10);

/// Where the log of a leader ends, for the comparison with its remote segments.
#[derive(Clone, Copy)]
struct LogEnd {
    offset: i64,
    /// The end of the last epoch with records, and that epoch. Later ones have only markers, such
    /// as those with which a restored cluster aborts the transactions that were open at its backup.
    of_records: i64,
    last_epoch: Option<LeaderEpoch>,
    /// Whether its records were all deleted, and nothing suggests that it has lost any. Such a log
    /// no longer shows whether it has replaced the segments beyond it.
    is_emptied: bool,
    /// Whether a start has found a sign that its last records are lost.
    may_have_lost_tail: bool,
}

impl LogEnd {
    async fn of(partition: &Arc<Partition>, image: &MetadataImage) -> Result<Self, Fault> {
        let log = partition.reader();
        let offset = partition.reader().log_end_offset();
        let mut of_records = offset;
        for (_, start) in log.epochs().entries().into_iter().rev() {
            let epoch = start..of_records;
            let may_be_markers = start >= log.local_start().0.max(offset - MARKERS_MAX);
            if !may_be_markers || partition.count_records(epoch, 1, Duration::ZERO).await? > 0 {
                break;
            }
            of_records = of_records.min(start);
        }
        let last_epoch = log
            .epoch_at(of_records - 1)
            .filter(|_| of_records > log.log_start_offset());
        let (topic, index) = partition.key();
        let is_unclean = image
            .partition_by_id(topic, index)
            .is_some_and(|it| it.recovery == LeaderRecovery::Recovering);
        let may_have_lost_tail = partition.may_have_lost_tail().await?;
        let is_complete = !is_unclean && !may_have_lost_tail;
        Ok(Self {
            is_emptied: last_epoch.is_none() && of_records > 0 && is_complete,
            may_have_lost_tail,
            offset,
            of_records,
            last_epoch,
        })
    }

    /// Whether the log may have lost uploaded records, and has got none since. An election before a
    /// rebuild does not count, because a restore records one for what it gives up.
    fn is_at_loss(self, partition: &Partition) -> bool {
        let role = partition.leader_and_isr();
        let is_later = |election: LeaderEpoch| match self.last_epoch {
            // A crash of an only replica takes no uploaded record, since those were synced.
            Some(epoch) => epoch < election && role.replicas.len() > 1,
            // A log whose records were all deleted does not show when it got them.
            None => self.of_records == 0,
        };
        let election = role.unclean_elections.last().map(|it| it.leader_epoch);
        let election = election.filter(|it| !role.leader_epoch.is_rebuilt_since(*it));
        self.may_have_lost_tail || election.is_some_and(is_later)
    }
}

/// Whether the store lacks records, which no repetition mends.
fn lacks_records(fault: &Fault) -> bool {
    fault.is_loss() || matches!(fault, Fault::Hole(_))
}

/// Whether a finished remote segment ends after the end of the local log.
fn reaches_beyond(listed: &PartitionSegments, partition: &Partition) -> bool {
    let end = partition.reader().log_end_offset();
    listed.finished.values().any(|it| it.offsets.end > end)
}

/// The segments after which the leader in `epoch` may continue, the best one first.
fn candidates(
    listed: &PartitionSegments,
    end: LogEnd,
    epoch: LeaderEpoch,
) -> Vec<Arc<RemoteSegment>> {
    let epochs = end.last_epoch.map_or(-1, |it| it.0)..epoch.0;
    let is_newer =
        |it: &RemoteSegment| it.offsets.end > end.offset && epochs.contains(&it.last_epoch());
    // An emptied log has lost nothing, unless a restore has emptied it because it ended before the
    // first record in the store. A restore shows as a rebuild of the quorum since the upload.
    let may_be_lost = |it: &RemoteSegment| {
        !end.is_emptied || epoch.is_rebuilt_since(LeaderEpoch(it.last_epoch()))
    };
    let fitting = listed.finished.values();
    let fitting = fitting.filter(|it| it.is_in(None) && is_newer(it) && may_be_lost(it));
    let mut fitting = Vec::from_iter(fitting.cloned());
    fitting.sort_by_key(|it| std::cmp::Reverse((it.last_epoch(), it.offsets.end)));
    fitting
}

/// The [`candidates`] that the reversal of a mirror has not given up.
fn candidates_of(
    partition: &Partition,
    listed: &PartitionSegments,
    end: LogEnd,
    epoch: LeaderEpoch,
) -> Vec<Arc<RemoteSegment>> {
    let mut found = candidates(listed, end, epoch);
    found.retain(|it| partition.may_continue_after(it.offsets.end, LeaderEpoch(it.last_epoch())));
    found
}

/// The start offset of a log that continues with the history of a remote segment. Retention has
/// usually deleted more since that history was uploaded, which only `__remote_log_metadata` shows.
fn log_start_after(listed: &PartitionSegments, end: LogEnd, of_history: i64) -> i64 {
    let kept = listed
        .finished
        .values()
        .filter(|it| it.offsets.end > of_history);
    let first = kept.map(|it| it.offsets.start).min().unwrap_or_default();
    match end.last_epoch {
        None => of_history.max(first),
        // Local records are given up only if their copies were deleted on purpose.
        Some(_) => of_history.max(first.min(listed.deleted_below)),
    }
}

impl TieredStorage {
    /// Holds a leader if `__remote_log_metadata` has records that its log lacks, as after `barnabas
    /// tiered adopt`.
    pub(crate) async fn hold_if_behind(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let key = partition.key();
        let listed = self.list.read_for(key, freshness).await?;
        let changed_at = listed.with_partition(key, |it| {
            reaches_beyond(it, partition).then_some(it.changed_at)
        })?;
        if changed_at.is_none() || self.with_view(partition, |view| view.compared_at == changed_at)
        {
            return Ok(());
        }
        let end = LogEnd::of(partition, &self.metadata().image).await?;
        let is_behind = listed.with_partition(key, |it| {
            !candidates_of(partition, it, end, epoch).is_empty()
        })?;
        // A producer may be waiting for the high watermark to pass its records. If the log were
        // continued now, the records from the store would take those offsets, and the producer
        // would be acknowledged for records that are gone. So this waits for a later round.
        if is_behind && partition.high_watermark() < end.offset {
            return Ok(());
        }
        self.with_view(partition, |view| view.compared_at = changed_at);
        if !is_behind {
            return Ok(());
        }
        partition.hold(epoch);
        Err(Fault::Obsolete)
    }

    /// Runs for ever, and starts `continue_or_release` for each leader that becomes held.
    pub(crate) async fn continue_held_logs(&self) {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = running.next() => {}
                held = self.links.replicas.next_held_leaders() => {
                    running.extend(held.into_iter().map(|it| self.continue_or_release(it)));
                }
            }
        }
    }

    /// Continues the log after newer remote records if there are any, and then lets the leader
    /// serve clients.
    async fn continue_or_release(&self, partition: Arc<Partition>) {
        let Some(epoch) = partition.held_epoch() else {
            return;
        };
        if let Some((epoch, fork)) = partition.held_fork() {
            let go_back = || self.go_back_to_fork(&partition, epoch, fork);
            return self.retry_while_held(&partition, epoch, go_back).await;
        }
        // The disaster that led to a rebuild of the quorum may have left `__remote_log_metadata`
        // without enough replicas, so the store is searched as well. If the topic can be read, it
        // decides alone, since it also shows whether this is the right store.
        let is_complete = partition.is_held_for_rebuild()
            && tokio::select! {
                biased;
                () = self.retry_while_held(&partition, epoch, || self.read_list_if_needed(&partition, epoch)) => false,
                true = Box::pin(self.is_complete_by_store(&partition)) => true,
            };
        if is_complete {
            info!(partition = %partition.name, "a leader goes on without the list of segments, because the store has no newer records");
        } else {
            let complete = || async {
                self.continue_log(&partition, epoch).await?;
                partition.forget_lost_tail().await?;
                self.end_lost_transactions(&partition, epoch).await
            };
            self.retry_while_held(&partition, epoch, complete).await;
        }
        if partition.held_epoch() == Some(epoch) {
            partition.release(epoch);
        }
    }

    /// Returns when the step has succeeded or never can, or the leader is no longer held in this
    /// epoch.
    async fn retry_while_held<F: Future<Output = Result<(), Fault>>>(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        step: impl Fn() -> F,
    ) {
        let mut delay = RETRY_DELAY_MIN;
        while partition.held_epoch() == Some(epoch) {
            match Box::pin(step()).await {
                Ok(()) => return,
                Err(fault) if lacks_records(&fault) => {
                    let consequence = "a leader goes on without newer records in remote storage";
                    return self.report(consequence, &partition.name, &fault);
                }
                // `__remote_log_metadata` has no leader for a moment after a start or a failure, so
                // only a failure that lasts is reported.
                Err(fault) if delay == RETRY_DELAY_MAX => {
                    let consequence =
                        "a leader that may lack records in remote storage serves no client";
                    self.report(consequence, &partition.name, &fault);
                }
                Err(_) => {}
            }
            clock::sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    /// Succeeds once `__remote_log_metadata` was read, or at once if this leader does not need it.
    async fn read_list_if_needed(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(), Fault> {
        if !self.has_gone_on_since_rebuild(partition, epoch).await? {
            let freshness = Freshness::After(clock::now());
            self.list.read_for(partition.key(), freshness).await?;
        }
        Ok(())
    }

    /// Whether the store has no record beyond the log, so that none can have been adopted.
    async fn is_complete_by_store(&self, partition: &Partition) -> bool {
        let end = partition.reader().log_end_offset();
        loop {
            clock::sleep(WAIT_FOR_LIST).await;
            let _turn = self.searches.acquire().await;
            let search = async {
                // All objects seem to be missing while a directory is not mounted.
                self.read_owner().await?;
                self.objects
                    .find_records_from(&name_of(partition), end)
                    .await
            };
            match search.await {
                Ok(Some(manifest)) => {
                    warn!(partition = %partition.name, end, manifest, "a leader waits for the list of segments, because the store has newer records or a damaged manifest");
                    return false;
                }
                Ok(None) => return true,
                Err(fault) => {
                    let consequence = "a leader cannot look for newer records in the store";
                    self.report(consequence, &partition.name, &fault);
                }
            }
        }
    }

    /// Whether a leader is held only because of a rebuild, but has got records since that.
    async fn has_gone_on_since_rebuild(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<bool, Fault> {
        if !partition.is_held_for_rebuild() {
            return Ok(false);
        }
        let end = LogEnd::of(partition, &self.metadata().image).await?;
        Ok(end.last_epoch.is_some_and(|it| !epoch.is_rebuilt_since(it)))
    }

    /// Replaces the local log by an empty one that starts at the end of the best readable candidate
    /// segment. Does nothing if no remote segment is newer than the log.
    async fn continue_log(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(), Fault> {
        if self.has_gone_on_since_rebuild(partition, epoch).await? {
            return Ok(());
        }
        let key = partition.key();
        let listed = self
            .list
            .read_for(key, Freshness::After(clock::now()))
            .await?;
        let mut listed = listed.with_partition(key, PartitionSegments::clone)?;
        if partition.reader().config().tiering.is_none() {
            return Ok(());
        }
        let unlisted = self.search_after_loss(partition, epoch, &listed).await?;
        listed.finished.extend(unlisted.clone());
        if !reaches_beyond(&listed, partition) {
            return Ok(());
        }
        let end = LogEnd::of(partition, &self.metadata().image).await?;
        let candidates = candidates_of(partition, &listed, end, epoch);
        if candidates.is_empty() {
            return Ok(());
        }
        // All objects seem to be missing while a directory is not mounted.
        let store = Some(self.read_owner().await?.store_id);
        let mut failure = Fault::other_store();
        for segment in candidates.iter().filter(|it| it.is_in(store)) {
            let mut history = match self.history_after(partition, segment, epoch).await {
                Err(fault) if fault.is_loss() => {
                    failure = fault;
                    continue;
                }
                read => read?,
            };
            let log = partition.reader();
            let log_start = history.log_start.max(log.log_start_offset());
            history.log_start = log_start_after(&listed, end, log_start);
            let here = listed.finished.values().filter(|it| it.is_in(store));
            let epochs = Arc::new(LeaderEpochs::load(history.epochs.iter().copied()));
            let cover = Cover::new(here.map(|it| (it, false)), epochs, history.log_start);
            // Continuing discards the local records, so the store must first prove to have intact
            // copies of them. A log that has lost its tail continues in any case, as an empty one
            // would.
            let given_up = log.local_start().0.max(history.log_start)..end.of_records;
            match self.verify_copies(partition, &cover, given_up).await {
                Err(fault) if end.may_have_lost_tail && lacks_records(&fault) => {
                    let consequence = "a leader sets its local records aside";
                    self.report(consequence, &partition.name, &fault);
                    partition.set_held_log_aside(epoch, end.offset).await?;
                }
                verified => verified?,
            }
            let replicas = &self.links.replicas;
            let to = history.end_offset;
            let remote = cover.within(&(history.log_start..to));
            let needs_adoption = remote
                .iter()
                .any(|it| unlisted.contains_key(&it.segment.id));
            replicas
                .continue_held_log(partition, (epoch, end.offset), history)
                .await?;
            warn!(partition = %partition.name, from = end.offset, to, "the leader has lacked records that are in remote storage, and continues after them");
            if needs_adoption {
                warn!(partition = %partition.name, "__remote_log_metadata has lost segments that are in the store, so consumers cannot read them and followers cannot catch up until you run `barnabas tiered adopt`");
            }
            return Ok(());
        }
        Err(failure)
    }

    /// The unlisted segments after which the leader in `epoch` may continue. The store is searched
    /// only if both the log and `__remote_log_metadata` may have lost records.
    async fn search_after_loss(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        listed: &PartitionSegments,
    ) -> Result<Segments, Fault> {
        if !self.may_lack_segments(partition, listed) {
            return Ok(Segments::new());
        }
        let end = LogEnd::of(partition, &self.metadata().image).await?;

        // After a crash and a rebuild, all elections count as unclean. So they prove little for a
        // log that has got nothing since. It must not wait for the store while its segments are
        // listed, nor continue after those that a restore to an earlier time has given up.
        let is_before_rebuild = |it: LeaderEpoch| epoch.is_rebuilt_since(it);
        let is_doubtful = !end.may_have_lost_tail && end.last_epoch.is_some_and(is_before_rebuild);
        if !end.is_at_loss(partition) || (is_doubtful && !listed.finished.is_empty()) {
            return Ok(Segments::new());
        }
        let mut unlisted = self.find_unlisted_segments(partition, listed).await?;
        let is_old = |it: &Arc<RemoteSegment>| is_before_rebuild(LeaderEpoch(it.last_epoch()));
        if is_doubtful && unlisted.values().all(is_old) {
            unlisted.clear();
        }
        Ok(unlisted)
    }

    /// Succeeds if the store has intact copies of the records at these offsets.
    async fn verify_copies(
        &self,
        partition: &Partition,
        cover: &Cover,
        offsets: Range<i64>,
    ) -> Result<(), Fault> {
        if offsets.is_empty() {
            return Ok(());
        }
        if let Some(hole) = cover.first_hole(offsets.clone()) {
            return Err(Fault::Hole(hole));
        }
        for piece in cover.within(&offsets) {
            self.verify_copy(&name_of(partition), &piece.segment)
                .await?;
        }
        Ok(())
    }

    /// Appends markers for the open transactions that began in the remote part. They had all ended
    /// before the upload, but their markers were lost with the local records. The last remote
    /// segment shows which of them were aborted.
    async fn end_lost_transactions(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(), Fault> {
        let start = partition.reader().local_start().0;
        let mut open = partition
            .with_log_async(|log| log.active_producers())
            .await?;
        open.retain(|it| it.txn_start_offset.is_some_and(|first| first < start));
        if open.is_empty() || !partition.reader().has_remote_part() {
            return Ok(());
        }
        self.read_owner().await?;
        let cover = self.cover(partition, Freshness::Loaded).await?;
        let last = start - 1..start;
        let segment = match cover.within(&last).first() {
            Some(piece) => piece.segment.clone(),
            None if self.list.last_loss_ms_for(partition.key()).is_some() => {
                let listed = self.listed_segments(partition.key()).await?;
                let unlisted = self.find_unlisted_segments(partition, &listed).await?;
                let fitting = unlisted.into_values().filter(|it| it.offsets.end == start);
                let newest = fitting.max_by_key(|it| it.last_epoch());
                newest.ok_or(Fault::Hole(last))?
            }
            None => return Err(Fault::Hole(last)),
        };
        let (indexes, _) = self.objects.indexes(&name_of(partition), &segment).await?;
        for it in open {
            let is_aborted = indexes.aborted.iter().any(|aborted| {
                aborted.producer_id == it.producer_id
                    && aborted.first_offset < start
                    && aborted.last_offset >= start
            });
            let producer = Producer {
                id: ProducerId(it.producer_id),
                epoch: it.epoch,
                verification: TransactionVerification::NotRequired,
            };
            let marker = marker_batch(producer, !is_aborted, it.coordinator_epoch.max(0), None);
            partition.append_while_held(epoch, marker).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::segment;

    #[test]
    fn a_log_continues_behind_the_newest_history_that_it_has_not_replaced() {
        let mut listed = PartitionSegments::default();
        for one in [
            segment(1, 0..10, &[(1, 0)]),
            segment(2, 10..30, &[(1, 0)]),
            segment(3, 10..20, &[(1, 0), (3, 15)]),
        ] {
            listed.finished.insert(one.id, one);
        }
        let ends = |offset, last_epoch: Option<i32>, epoch| {
            let last_epoch = last_epoch.map(LeaderEpoch);
            let found = candidates(
                &listed,
                LogEnd {
                    offset,
                    of_records: offset,
                    last_epoch,
                    is_emptied: false,
                    may_have_lost_tail: false,
                },
                LeaderEpoch(epoch),
            );
            Vec::from_iter(found.iter().map(|it| it.offsets.end))
        };
        assert_eq!(ends(0, None, 5), [20, 30, 10]);
        assert_eq!(ends(12, Some(1), 5), [20, 30]);
        assert_eq!(ends(20, Some(3), 5), [0; 0]);
        assert_eq!(ends(12, Some(4), 5), [0; 0]);
        // The epochs of a log must rise.
        assert_eq!(ends(12, Some(1), 3), [30]);
        let emptied = LogEnd {
            offset: 12,
            of_records: 12,
            last_epoch: None,
            is_emptied: true,
            may_have_lost_tail: false,
        };
        let count = |epoch| candidates(&listed, emptied, LeaderEpoch(epoch)).len();
        assert_eq!([count(5), count(LeaderEpoch::REBUILD_GAP)], [0, 2]);
    }

    #[test]
    fn a_continued_log_starts_behind_the_segments_that_were_deleted() {
        let mut listed = PartitionSegments::default();
        for one in [segment(1, 0..100, &[]), segment(2, 300..900, &[])] {
            listed.finished.insert(one.id, one);
        }
        let start = |listed: &PartitionSegments, last_epoch, of_history| {
            log_start_after(
                listed,
                LogEnd {
                    offset: 500,
                    of_records: 500,
                    last_epoch,
                    is_emptied: false,
                    may_have_lost_tail: false,
                },
                of_history,
            )
        };
        assert_eq!(start(&listed, None, 0), 0);
        assert_eq!(start(&listed, None, 200), 300);
        assert_eq!(start(&listed, Some(LeaderEpoch(0)), 200), 200);
        listed.deleted_below = 300;
        assert_eq!(start(&listed, Some(LeaderEpoch(0)), 200), 300);
    }
}
