//! Some logs of a cut: which objects they need, and whether those exist.
//!
//! A *cut* is a snapshot of the cluster. The *copy* of a log is its saved batches: first in packs
//! of its own, and then its *tail*, in packs that it shares with other logs.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use tokio::sync::mpsc;

use super::download::{Damage, Download, LostRange};
use crate::archive::Archive;
use crate::catalog::Catalog;
use crate::cut::{Cut, Pack, SavedLog};
use crate::fault::Fault;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::{self, INDEXES, LOG};

/// The most objects that are downloaded at once.
pub(super) const DOWNLOADS: usize = 8;

/// The next batches of some logs, each with the index of its log in [`Selection::logs`].
pub type Batches = Vec<(usize, Bytes)>;

/// A callback that receives the number of bytes read so far, and the total.
pub type Progress<'a> = &'a (dyn Fn(i64, i64) + Sync);

/// The logs of a cut that are to be checked or downloaded.
pub struct Selection<'a> {
    pub cut: &'a Cut,
    pub logs: Vec<&'a SavedLog>,
}

/// A pack that has batches of the selected logs.
pub(super) struct NeededPack {
    pub(super) pack: Pack,
    /// `None` for a shared pack.
    pub(super) owner: Option<Owner>,
}

/// The index of the log that owns a pack, and the offset after its batches in it.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    pub(super) log: usize,
    pub(super) end: i64,
}

impl<'a> Selection<'a> {
    /// The logs of one topic, or all.
    pub fn new(cut: &'a Cut, topic: Option<&str>) -> Self {
        let logs = cut
            .logs
            .iter()
            .filter(|it| topic.is_none_or(|name| it.partition.name == name));
        Self {
            cut,
            logs: logs.collect(),
        }
    }

    /// The packs to read, in an order in which each log gets its batches by ascending offset.
    pub(super) fn packs(&self) -> Vec<NeededPack> {
        let mut packs = Vec::new();
        for (at, log) in self.logs.iter().enumerate() {
            let own = log.copy.own.iter();
            packs.extend(own.map(|it| NeededPack {
                pack: it.pack,
                owner: Some(Owner {
                    log: at,
                    end: it.end,
                }),
            }));
        }
        let shared = self
            .cut
            .shared_packs_of(self.logs.iter().map(|it| &it.copy));
        packs.extend(shared.iter().map(|&pack| NeededPack { pack, owner: None }));
        packs
    }

    /// The bytes to download.
    pub fn bytes(&self) -> i64 {
        self.packs().iter().map(|it| it.pack.bytes).sum()
    }

    /// Checks that all packs exist, and have their sizes.
    pub fn check_packs(&self, catalog: &Catalog) -> Result<(), Fault> {
        self.packs()
            .iter()
            .try_for_each(|it| catalog.check(&it.pack))
    }

    /// Checks that the remote segments of tiered topics exist, and have their sizes.
    pub fn check_segments(&self, catalog: &Catalog) -> Result<(), Fault> {
        for log in &self.logs {
            log.check_remote_part()?;
            for segment in log.segments() {
                log.check_segment(&segment, catalog)?;
            }
        }
        Ok(())
    }

    /// The remote segments that fail that check.
    pub fn lost_segments(&self, catalog: &Catalog) -> Damage {
        let mut damage = Damage::default();
        for log in &self.logs {
            for segment in log.segments() {
                if let Err(fault) = log.check_segment(&segment, catalog) {
                    damage.objects.extend(fault.lost_object().map(Into::into));
                    damage.ranges.push(LostRange {
                        partition: log.name(),
                        start: segment.offsets.start.max(log.log_start),
                        end: segment.offsets.end.min(log.copy.start),
                    });
                }
            }
        }
        damage
    }

    /// Downloads the copies and sends their batches to `out`. Fails if any offsets of a copy are
    /// missing. To only verify the backup, drop the receiver of `out`.
    pub fn read(
        &'a self,
        archive: &'a Archive,
        out: mpsc::Sender<Batches>,
        progress: Progress<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let download = Download::of(self).run(archive, out, progress);
        download.map_ok(drop).boxed()
    }

    /// Downloads the remote segments, which precede the copies, and sends their batches to `out`.
    pub async fn read_segments(
        &self,
        archive: &Archive,
        out: mpsc::Sender<Batches>,
        progress: Progress<'_>,
    ) -> Result<(), Fault> {
        let download = Download::of(self);
        download.read_segments(archive, &out, progress).await?;
        Ok(())
    }

    pub fn segment_bytes(&self) -> i64 {
        self.logs
            .iter()
            .flat_map(|it| &it.remote)
            .map(|it| i64::from(it.segment_size_in_bytes))
            .sum()
    }
}

impl SavedLog {
    pub(super) fn segments(&self) -> Vec<RemoteSegment> {
        self.remote
            .iter()
            .filter_map(RemoteSegment::from_record)
            .collect()
    }

    fn check_segment(&self, segment: &RemoteSegment, catalog: &Catalog) -> Result<(), Fault> {
        let [records, indexes] =
            [LOG, INDEXES].map(|it| objects::key(&self.partition, segment, it));
        match catalog.sizes.get(&records) {
            None => Err(Fault::Missing(records)),
            Some(size) if *size != segment.size => Err(Fault::Damaged(records)),
            Some(_) if !catalog.sizes.contains_key(&indexes) => Err(Fault::Missing(indexes)),
            Some(_) => Ok(()),
        }
    }

    pub(super) fn epochs(&self) -> Vec<(i32, i64)> {
        self.remote_epochs
            .iter()
            .map(|it| (it.leader_epoch, it.offset))
            .collect()
    }
}
