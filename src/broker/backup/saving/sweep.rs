//! A *sweep* lists the backup, and deletes the expired cuts and the packs that only they needed.
//! The same listing shows whether the store has lost a pack, whose records the leaders then save
//! again.
//!
//! A *cut* is a snapshot of the cluster, and *packs* hold its record batches. The *horizon* is the
//! last cut up to the start of the retention period.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::rounds::{Findings, Term};
use super::service::Backup;
use super::unfinished_topics;
use crate::archive::Archive;
use crate::catalog::{
    Catalog, CutName, SortedCuts, first_of_each_writer, have_same_writer, round_of_pack,
};
use crate::cut::{Cut, CutId};
use crate::fault::Fault;
use crate::restoring::job::{Job, JobName};
use barnabas_base::Uuid;
use barnabas_base::logging::{error, info, warn};
use barnabas_os::clock;
use barnabas_tiered_storage::objects::BACKUP_FOLDER;

const LOGGER: &str = "barnabas::backup";

/// The time between two sweeps is `backup.retention.ms` divided by this, up to `PERIOD_MAX`.
const SWEEPS_IN_RETENTION: u32 = 24;
const PERIOD_MAX: Duration = Duration::from_secs(3600);

impl Backup {
    /// Sweeps at intervals. Once only a single cut is left, nothing can expire, so an idle cluster
    /// makes no requests until it writes another one.
    pub(super) async fn sweep_at_intervals(
        &self,
        term: Term,
        findings: &Mutex<Findings>,
        has_new_cut: &Notify,
    ) {
        let period = self.retention() / SWEEPS_IN_RETENTION;
        let period = period.min(PERIOD_MAX).max(self.interval());
        loop {
            has_new_cut.notified().await;
            loop {
                let result = self.sweep(term, findings).await;
                if let Err(fault) = &result {
                    warn!("expired objects of the backup stay in the store: {fault}");
                }
                clock::sleep(period).await;
                if matches!(result, Ok(true)) {
                    break;
                }
            }
        }
    }

    fn retention(&self) -> Duration {
        Duration::from_millis(self.config().backup_retention_ms.unsigned_abs())
    }

    /// Sweeps once, and returns whether nothing is left that can expire.
    async fn sweep(&self, term: Term, findings: &Mutex<Findings>) -> Result<bool, Fault> {
        // The last cut is read before the listing begins. It and its packs are in the store by
        // then, so whatever the listing lacks of them is really lost.
        let (last, since) = {
            let findings = findings.lock();
            (findings.last.clone(), findings.since)
        };
        let catalog = self.archive.list(BACKUP_FOLDER).await?;
        if is_outdated(&last, term.epoch, &catalog) {
            findings.lock().is_outdated = true;
            return Ok(true);
        }
        let lost = Vec::from_iter(
            last.packs()
                .filter_map(|it| Some((it, catalog.check(it).err()?))),
        );
        let mut since_ms = clock::wall_ms().saturating_sub(self.config().backup_retention_ms);
        if let Some((_, fault)) = lost.first() {
            // All objects seem to be missing while the directory of the store is not mounted. This
            // check fails then, so that the copies are not discarded without need.
            self.tiered.permit_backup(false).await?;
            findings.lock().lost = lost.iter().map(|it| it.0.id).collect();
            error!("the backup has lost objects, so their records are saved again: {fault}");
        }
        let earlier_loss = loss_of_complete_cut(&self.archive, &catalog, last.id).await?;
        if let Some(first) = lost.iter().map(|it| it.0.cut).chain(earlier_loss).min() {
            // The cuts from before the first lost pack may be the only ones that can be restored,
            // so the last of them is kept beyond its retention. Older ones still expire, because a
            // full store needs space for the repair.
            let before = catalog.cuts.iter().rfind(|it| it.id < first);
            since_ms = since_ms.min(before.map_or(i64::MIN, |it| it.time_ms));
        }
        // Earlier generations normally expire behind a cut of the restored cluster. If the store
        // has been full since the restore, there is no such cut, and the time that this coordinator
        // has run counts instead.
        let has_waited = since.is_some_and(|it| clock::now() - it >= self.retention());
        let horizon = catalog.horizon(since_ms, has_waited);
        let SortedCuts {
            mut expired,
            mut spared,
            later,
        } = catalog.split_at(horizon, since_ms);
        let mut awaited = self.cuts_of_restores(term, &catalog).await?;
        awaited.extend(self.awaited_cut());
        spared.extend(expired.extract_if(.., |it| awaited.contains(it)));
        let current_image = || async { Ok(self.tiered.current_metadata().await?.image) };
        let needed =
            unfinished_topics::needed_cuts(&expired, &catalog.cuts, &self.archive, current_image)
                .await?;
        spared.extend(expired.extract_if(.., |it| needed.contains(it)));
        // Cuts are deleted before packs. After a crash in between, the store has unused packs,
        // which the next sweep deletes, but no cut whose packs are gone.
        self.delete(term, expired.iter().map(ToString::to_string).collect())
            .await?;
        let mut used = packs_of_kept_cuts(&self.archive, &spared, later).await?;
        used.extend(last.packs().map(|it| it.id));
        self.delete(term, catalog.garbage(horizon, &used)).await?;
        let kept = [&spared, later].concat();
        let mut findings = findings.lock();
        findings.oldest = kept.iter().map(|it| it.id).min();
        findings.oldest_ms = kept
            .iter()
            .map(|it| it.time_ms)
            .min()
            .unwrap_or(0)
            .max(findings.oldest_ms);
        Ok(kept.len() <= 1 && lost.is_empty())
    }

    /// The cuts from which another cluster is being restored. This deletes the jobs, or records, of
    /// restores that are over.
    async fn cuts_of_restores(&self, term: Term, catalog: &Catalog) -> Result<Vec<CutName>, Fault> {
        let mut cuts = Vec::new();
        let mut ended = Vec::new();
        for name in JobName::all_in(catalog) {
            let mut job = None;
            if catalog.cuts.last().is_none_or(|it| name.is_pending(*it)) {
                job = Job::read(&self.archive, name).await?;
            }
            match job.filter(|it| !it.is_abandoned(clock::wall_ms())) {
                Some(job) => cuts.extend(job.source()),
                None => ended.push(name.to_string()),
            }
        }
        self.delete(term, ended).await?;
        Ok(cuts)
    }

    /// The cut from which this cluster was restored, as long as some partition has yet to be loaded
    /// from it.
    fn awaited_cut(&self) -> Option<CutName> {
        let image = self.tiered.metadata().image;
        let restore = image.restore()?;
        let mut partitions = image.topics.iter().flat_map(|it| it.partitions.values());
        CutName::parse(&restore.cut).filter(|_| partitions.any(|it| restore.awaits_leader(it)))
    }

    /// Deletes objects, after checking that this broker still coordinates and may delete.
    async fn delete(&self, term: Term, keys: Vec<String>) -> Result<(), Fault> {
        if keys.is_empty() {
            return Ok(());
        }
        // The keys were chosen from a listing that precedes this proof. A successor that is elected
        // after the proof continues the newest cut, whose packs are not among them. So the deletion
        // is safe even if it is delayed until this broker is no longer the coordinator.
        self.prove_term(term).await?;
        self.tiered.verify_sole_owner().await?;
        let objects = keys.len();
        self.archive.objects.delete(keys).await?;
        info!(objects, "deleted expired objects of the backup");
        Ok(())
    }
}

/// Whether the store was emptied, or a later coordinator has written to it. Either way the state of
/// the coordinator in `epoch`, whose last cut is `last`, is no basis for deletions. Its next round
/// reads the store again.
fn is_outdated(last: &Cut, epoch: i32, catalog: &Catalog) -> bool {
    if last.time_ms > 0 && !catalog.cuts.contains(&last.name()) {
        error!(cut = %last.name(), "the store does not list the last cut of the backup");
        return true;
    }
    let newest = catalog.cuts.last();
    newest.is_some_and(|it| (it.id.generation, it.id.epoch) > (last.id.generation, epoch))
}

/// Checks the newest complete cut if it is older than `last`, because a restore would take that
/// one. Returns the id of the earliest round from which it has lost an object.
async fn loss_of_complete_cut(
    archive: &Archive,
    catalog: &Catalog,
    last: CutId,
) -> Result<Option<CutId>, Fault> {
    let Some(&name) = catalog
        .choices(None, false)
        .first()
        .filter(|it| it.id < last)
    else {
        return Ok(None);
    };
    match archive.read_cut(name).await {
        Err(fault) if fault.is_loss() => {
            // If the lost object is a base, the earlier cuts that share it are unreadable too.
            let round_of_base = fault.lost_object().and_then(round_of_pack);
            Ok(round_of_base.or(Some(name.id)))
        }
        cut => Ok(cut?
            .packs()
            .filter(|it| catalog.check(it).is_err())
            .map(|it| it.cut)
            .min()),
    }
}

/// The packs from before the horizon that the `spared` cuts and the `later` ones may need.
async fn packs_of_kept_cuts(
    archive: &Archive,
    spared: &[CutName],
    later: &[CutName],
) -> Result<BTreeSet<Uuid>, Fault> {
    let mut used = BTreeSet::new();
    for name in spared.iter().chain(&first_of_each_writer(later)) {
        // A damaged cut cannot be restored, so it needs no packs. But the first kept cut of a
        // coordinator also stands for that coordinator's later cuts (see `Catalog::garbage`).
        // If it is unreadable, the needed packs are unknown, and the sweep fails.
        let stands_for_others = later.contains(name)
            && later
                .iter()
                .any(|it| it != name && have_same_writer(it.id, name.id));
        match archive.read_cut(*name).await {
            Err(fault) if fault.is_loss() && !stands_for_others => {}
            cut => used.extend(cut?.packs().map(|it| it.id)),
        }
    }
    Ok(used)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::{BASE_COPIES, compress};
    use crate::cut::Pack;
    use crate::difference::Difference;
    use crate::testkit::{TestBackup, cut};

    /// A complete cut that needs the packs of these rounds, each of which has one object.
    fn cut_with_packs(number: i64, rounds: &[u8]) -> Cut {
        let pack = |&round: &u8| Pack {
            cut: cut(round.into(), &[]).id,
            id: Uuid([round; 16]),
            objects: 1,
            bytes: 1,
        };
        Cut {
            time_ms: number,
            shared: rounds.iter().map(pack).collect(),
            ..cut(number, &[])
        }
    }

    /// Stores a cut with its packs.
    async fn write(backup: &TestBackup, cut: &Cut) -> CutName {
        for pack in &cut.shared {
            backup.overwrite(&pack.key(0), b"x");
        }
        backup.archive.write_cut(cut).await.unwrap();
        cut.name()
    }

    fn listing(cuts: &[&Cut]) -> Catalog {
        Catalog::new(0, cuts.iter().map(|it| (it.name().to_string(), 1)))
    }

    /// The number of the earliest round with a loss, as a sweep after the cut `last` finds it.
    async fn earliest_loss(backup: &TestBackup, last: i64) -> Result<Option<i64>, Fault> {
        let catalog = backup.archive.list_all().await.unwrap();
        let loss = loss_of_complete_cut(&backup.archive, &catalog, cut(last, &[]).id).await?;
        Ok(loss.map(|it| it.number))
    }

    #[test]
    fn a_coordinator_whose_last_cut_is_lost_is_outdated() {
        let older = cut_with_packs(1, &[]);
        let last = cut_with_packs(2, &[]);
        assert!(!is_outdated(&last, 1, &listing(&[&older, &last])));
        assert!(is_outdated(&last, 1, &listing(&[&older])));
        assert!(is_outdated(&last, 1, &listing(&[])));
        assert!(
            !is_outdated(&Cut::default(), 1, &listing(&[])),
            "no cut yet"
        );
    }

    #[test]
    fn a_cut_of_a_successor_or_of_a_restore_makes_a_coordinator_outdated() {
        let last = cut_with_packs(1, &[]);
        let mut next = cut_with_packs(2, &[]);
        assert!(!is_outdated(&last, 1, &listing(&[&last, &next])));
        next.id.epoch = 2;
        assert!(is_outdated(&last, 1, &listing(&[&last, &next])));
        // The successor itself continues the cut of its predecessor.
        assert!(!is_outdated(&last, 2, &listing(&[&last, &next])));
        next.id.generation = 1;
        next.id.epoch = 0;
        assert!(is_outdated(&last, 2, &listing(&[&last, &next])));
    }

    #[tokio::test]
    async fn an_unreadable_cut_stops_a_sweep_only_if_it_stands_for_others() {
        let backup = TestBackup::new();
        let first = write(&backup, &cut_with_packs(1, &[1])).await;
        let second = write(&backup, &cut_with_packs(2, &[1, 2])).await;
        let mut of_successor = cut_with_packs(3, &[3]);
        of_successor.id.epoch = 2;
        let third = write(&backup, &of_successor).await;
        let used = async |spared: &[CutName], later: &[CutName]| {
            let packs = packs_of_kept_cuts(&backup.archive, spared, later).await;
            packs.map(|ids| Vec::from_iter(ids.iter().map(|it| it.0[0])))
        };
        assert_eq!(used(&[first], &[third]).await.unwrap(), [1, 3]);

        backup.overwrite(&first.to_string(), b"damaged");
        assert!(used(&[], &[first, second]).await.unwrap_err().is_loss());
        assert_eq!(used(&[], &[first, third]).await.unwrap(), [3]);
        assert_eq!(used(&[first], &[second, third]).await.unwrap(), [1, 2, 3]);

        backup.fail_reads_of(&first.to_string());
        assert!(used(&[first], &[third]).await.unwrap_err().may_pass());
    }

    #[tokio::test]
    async fn the_cut_that_a_restore_would_take_is_checked_while_later_ones_are_incomplete() {
        let backup = TestBackup::new();
        let complete = cut_with_packs(4, &[2, 3, 4]);
        let key = write(&backup, &complete).await.to_string();
        let mut last = cut_with_packs(5, &[5]);
        last.is_complete = false;
        write(&backup, &last).await;
        assert_eq!(earliest_loss(&backup, 5).await.unwrap(), None);

        backup.lose(&complete.shared[1].key(0));
        backup.lose(&complete.shared[2].key(0));
        assert_eq!(earliest_loss(&backup, 5).await.unwrap(), Some(3));
        backup.overwrite(&key, b"damaged");
        assert_eq!(earliest_loss(&backup, 5).await.unwrap(), Some(4));
        backup.fail_reads_of(&key);
        assert!(earliest_loss(&backup, 5).await.unwrap_err().may_pass());
    }

    #[tokio::test]
    async fn the_loss_of_a_base_dates_from_the_round_that_wrote_it() {
        let backup = TestBackup::new();
        let archive = &backup.archive;
        let base = cut(2, &[]);
        let mut complete = cut(4, &[]);
        complete.base.cut = base.id;
        complete.base.objects = BASE_COPIES;
        for key in complete.base.keys() {
            let content = compress(&base).await.unwrap();
            archive.write(key, content, None).await.unwrap();
        }
        let difference = Difference::between(&base, &complete);
        archive.write_difference(&difference).await.unwrap();

        // Cut 3 has the same base, so only the cuts before the second can still be restored.
        complete.base.keys().for_each(|key| backup.lose(&key));
        assert_eq!(earliest_loss(&backup, 5).await.unwrap(), Some(2));
    }
}
