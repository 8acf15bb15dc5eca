//! A *job* is the record of a restore, which is written to the store before anything is downloaded.
//! That proves the right to write, lets only one of several commands go ahead, and tells the sweep
//! of the former cluster which cut is needed. It contains all decisions of the restore, so a
//! repeated command and the other nodes load exactly the same.
//!
//! ```text
//! backup/restores/GENERATION-ATTEMPT
//! ```
//!
//! A *cut* is a snapshot of the cluster, and each restore begins a new *generation* of cuts. Of the
//! jobs for one generation, only that with the highest attempt may finish.

use std::fmt;

use super::patience::Patience;
use crate::archive::{Archive, compress, expand};
use crate::catalog::{Catalog, CutName};
use crate::cut::Cut;
use crate::fault::Fault;
use barnabas_base::{NodeId, Uuid};
use barnabas_protocol::codec::message;

const JOBS: &str = "backup/restores";
/// A job that is older than this counts as abandoned, and no longer keeps its cut.
const LIFETIME_MS: i64 = 7 * 86_400_000;

message! {
    pub struct Job {
        id: Uuid,
        attempt: i32,
        // The controller on which the command runs.
        node: NodeId = NodeId(-1),
        begun_ms: i64,
        // The names of the chosen cut, and of the last one in the store at that time.
        source: String,
        last_cut: String,
        // The chosen cut as the first of the new generation.
        cut: Cut,
        voters: Vec<NodeId>,
        brokers: Vec<NodeId>,
        default_replicas: i32,
        // A rehearsal never writes to the store, so only its own node has its job.
        is_rehearsal: bool,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobName {
    pub(crate) generation: i32,
    pub(crate) attempt: i32,
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{JOBS}/{:04}-{:04}", self.generation, self.attempt)
    }
}

impl JobName {
    fn parse(key: &str) -> Option<Self> {
        let (generation, attempt) = key.strip_prefix(JOBS)?.strip_prefix('/')?.split_once('-')?;
        let name = Self {
            generation: generation.parse::<u16>().ok()?.into(),
            attempt: attempt.parse::<u16>().ok()?.into(),
        };
        (name.to_string() == key).then_some(name)
    }

    /// The jobs in a listing, oldest first.
    pub(crate) fn all_in(catalog: &Catalog) -> Vec<Self> {
        let keys = catalog.sizes.range(JOBS.to_owned()..).map(|it| it.0);
        let keys = keys.take_while(|it| it.starts_with(JOBS));
        let mut names = Vec::from_iter(keys.filter_map(|it| Self::parse(it)));
        names.sort_unstable();
        names
    }

    /// Whether its cluster has yet to write a cut, if `last` is the last one in the store.
    pub(crate) fn is_pending(self, last: CutName) -> bool {
        self.generation > last.id.generation
            || (self.generation == last.id.generation && last.is_founding())
    }
}

impl Job {
    pub(crate) fn name(&self) -> JobName {
        JobName {
            generation: self.cut.id.generation,
            attempt: self.attempt,
        }
    }

    pub fn source(&self) -> Option<CutName> {
        CutName::parse(&self.source)
    }

    pub(crate) fn is_abandoned(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.begun_ms) > LIFETIME_MS
    }

    /// The job of a restore that is running, or whose cluster has not started yet.
    pub async fn pending(archive: &Archive) -> Result<Option<Self>, Fault> {
        let Some(name) = JobName::all_in(&archive.list(JOBS).await?).pop() else {
            return Ok(None);
        };
        match archive.last_cut().await? {
            Some(cut) if name.is_pending(cut) => Self::read(archive, name).await,
            Some(_) | None => Ok(None),
        }
    }

    /// Returns `None` if the object is gone or damaged.
    pub(crate) async fn read(archive: &Archive, name: JobName) -> Result<Option<Self>, Fault> {
        match archive.read(name.to_string()).await {
            Err(fault) if fault.is_loss() => Ok(None),
            content => expand(name.to_string(), content?).await.map(Some),
        }
    }

    /// Writes this job, unless the store has it already. Fails if another has taken its place.
    pub(super) async fn record(&self, archive: &Archive) -> Result<(), Fault> {
        let content = compress(self).await?;
        let create = || archive.create(self.name().to_string(), content.clone());
        let created = Patience::Brief.retry(create).await;
        created.map_err(|why| Fault::Unrecorded(Box::new(why)))?;
        self.check_is_last(archive, Patience::Brief).await
    }

    /// Fails unless this is the last job in the store.
    pub(super) async fn check_is_last(
        &self,
        archive: &Archive,
        patience: Patience<'_>,
    ) -> Result<(), Fault> {
        let read_last = || async {
            let last = JobName::all_in(&archive.list(JOBS).await?).pop();
            let name = last.unwrap_or_else(|| self.name()).to_string();
            expand::<Self>(name.clone(), archive.read(name).await?).await
        };
        let last = patience.read(archive, read_last).await;
        match last {
            Ok(last) if last.id == self.id => Ok(()),
            Ok(last) => Err(Fault::OtherRestore(last.node)),
            Err(fault) if fault.is_loss() => Err(Fault::JobIsGone),
            Err(fault) => Err(fault),
        }
    }

    /// Removes this job from the store after a failure, so that it is in nobody's way.
    pub(super) async fn withdraw(&self, archive: &Archive) {
        // A job that stays only makes a restore on another node ask for `--replace`.
        let _ = archive.objects.delete(vec![self.name().to_string()]).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::FOUNDING_EPOCH;
    use crate::testkit::TestBackup;

    /// A job that founds generation 1.
    fn job(node: u8, attempt: i32) -> Job {
        let mut job = Job {
            id: Uuid([node; 16]),
            node: NodeId(node.into()),
            attempt,
            ..Job::default()
        };
        job.cut.id.generation = 1;
        job
    }

    #[tokio::test]
    async fn the_first_job_of_an_attempt_wins_until_a_later_attempt_replaces_it() {
        let backup = TestBackup::new();
        let archive = &backup.archive;
        backup.write_cut(1, &[]).await;
        let first = job(1, 0);
        first.record(archive).await.unwrap();
        first.record(archive).await.unwrap();
        let refused = job(2, 0).record(archive).await;
        assert!(matches!(refused, Err(Fault::OtherRestore(NodeId(1)))));
        assert_eq!(Job::pending(archive).await.unwrap().as_ref(), Some(&first));

        job(2, 1).record(archive).await.unwrap();
        let replaced = first.check_is_last(archive, Patience::Brief).await;
        assert!(matches!(replaced, Err(Fault::OtherRestore(NodeId(2)))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_or_withdrawn_job_is_gone_but_not_one_that_the_store_fails_to_return() {
        let backup = TestBackup::new();
        let archive = &backup.archive;
        backup.write_cut(1, &[]).await;
        let job = job(1, 0);
        let check = || job.check_is_last(archive, Patience::Brief);
        let key = job.name().to_string();
        backup.overwrite(&key, b"damaged");
        assert!(matches!(check().await, Err(Fault::JobIsGone)));
        assert_eq!(Job::pending(archive).await.unwrap(), None);

        job.withdraw(archive).await;
        assert!(matches!(check().await, Err(Fault::JobIsGone)));

        job.record(archive).await.unwrap();
        backup.fail_reads_of(&key);
        assert!(check().await.unwrap_err().may_pass());
        assert!(Job::pending(archive).await.unwrap_err().may_pass());
    }

    #[test]
    fn a_job_is_pending_until_its_generation_has_a_cut_after_the_founding_one() {
        let is_pending_after = |generation, epoch| {
            let mut last = Cut::default();
            last.id.generation = generation;
            last.id.epoch = epoch;
            job(1, 0).name().is_pending(last.name())
        };
        assert!(is_pending_after(0, FOUNDING_EPOCH));
        assert!(is_pending_after(0, 1));
        assert!(is_pending_after(1, FOUNDING_EPOCH));
        assert!(!is_pending_after(1, 1));
        assert!(!is_pending_after(2, FOUNDING_EPOCH));
        assert!(!is_pending_after(2, 1));
    }
}
