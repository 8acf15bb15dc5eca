//! Checks and downloads the records of some logs in a cut. Whole objects are read, several at a
//! time, so the requests do not grow with the partitions.
//!
//! A *cut* is a snapshot of the cluster. The *copy* of a log is its saved batches: first in packs
//! of its own, and then its *tail*, in packs that it shares with other logs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;

use crate::archive::{Archive, Slice};
use crate::catalog::Catalog;
use crate::cut::{Cut, Pack, SavedLog};
use crate::fault::Fault;
use crate::key;
use barnabas_os::clock;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::{self, INDEXES, LOG};

const DOWNLOADS: usize = 8;
/// The delays before the retries of a request to the store. One failure must not undo hours of a
/// restore.
const RETRY_SECONDS: [u64; 5] = [1, 2, 4, 8, 16];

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
struct NeededPack {
    pack: Pack,
    /// The index of the log that owns it; `None` for a shared pack.
    log: Option<usize>,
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
    fn packs(&self) -> Vec<NeededPack> {
        let mut packs = Vec::new();
        for (at, log) in self.logs.iter().enumerate() {
            let own = log.copy.own.iter();
            packs.extend(own.map(|it| NeededPack {
                pack: it.pack,
                log: Some(at),
            }));
        }
        let shared = self
            .cut
            .shared_packs_of(self.logs.iter().map(|it| &it.copy));
        packs.extend(shared.iter().map(|&pack| NeededPack { pack, log: None }));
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
                let [records, indexes] =
                    [LOG, INDEXES].map(|it| objects::key(&log.partition, &segment, it));
                match catalog.sizes.get(&records) {
                    None => return Err(Fault::Missing(records)),
                    Some(size) if *size != segment.size => return Err(Fault::Damaged(records)),
                    Some(_) if !catalog.sizes.contains_key(&indexes) => {
                        return Err(Fault::Missing(indexes));
                    }
                    Some(_) => {}
                }
            }
        }
        Ok(())
    }

    /// Downloads the copies and sends their batches to `out`. Fails if any offsets of a copy are
    /// missing. To only verify the backup, drop the receiver of `out`.
    pub fn read(
        &'a self,
        archive: &'a Archive,
        out: mpsc::Sender<Batches>,
        progress: Progress<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let keys = self
            .packs()
            .into_iter()
            .flat_map(|NeededPack { pack, log }| pack.keys().map(move |it| (it, log)));
        let download = move |(key, log): (String, _)| async move {
            (with_retries(|| archive.read(key.clone())).await, log)
        };
        let mut objects = stream::iter(keys).map(download).buffered(DOWNLOADS).boxed();
        let tails = BTreeMap::from_iter(
            self.logs
                .iter()
                .enumerate()
                .map(|(at, it)| (it.copy.tail.id, at)),
        );
        // For each log, the offset up to which its batches have been read.
        let mut ends = Vec::from_iter(self.logs.iter().map(|it| it.copy.start));
        let gap = |at: usize, offset| {
            Err(Fault::Gap {
                partition: self.logs[at].name(),
                offset,
            })
        };
        Box::pin(async move {
            let mut done = 0;
            let total = self.bytes();
            while let Some((object, owner)) = objects.next().await {
                let mut object = object?;
                let mut batches = Batches::new();
                done += ((object.len() + key::OVERHEAD) as u64).cast_signed();
                while let Some(slice) = Slice::take(&mut object) {
                    // A shared pack also has slices of other logs and of tails that were replaced
                    // since, and any pack can have slices below the present start of its log. All
                    // those are skipped.
                    let at = owner.or_else(|| tails.get(&slice.tail).copied());
                    let Some(at) = at.filter(|at| slice.offsets.end > ends[*at]) else {
                        continue;
                    };
                    if slice.offsets.start > ends[at] {
                        return gap(at, ends[at]);
                    }
                    batches.push((
                        at,
                        slice.batches.slice(bytes_below(&slice.batches, ends[at])..),
                    ));
                    ends[at] = slice.offsets.end;
                }
                let _ = out.send(batches).await;
                progress(done, total);
            }
            let short = (0..ends.len()).find(|at| ends[*at] != self.logs[*at].copy.end);
            short.map_or(Ok(()), |at| gap(at, ends[at]))
        })
    }

    /// Downloads the remote segments, which precede the copies, and sends their batches to `out`.
    pub async fn read_segments(
        &self,
        archive: &Archive,
        out: mpsc::Sender<Batches>,
        progress: Progress<'_>,
    ) -> Result<(), Fault> {
        let mut done = 0;
        let total = self.segment_bytes();
        for (at, log) in self.logs.iter().enumerate() {
            let mut offset = log.log_start;
            let epochs = log.epochs();
            for segment in log.segments() {
                // After an unclean election, a segment may go on with records that the log has
                // replaced.
                let end = segment
                    .agreed_end(&epochs)
                    .unwrap_or(offset)
                    .min(log.copy.start);
                let mut chunks = archive
                    .objects
                    .chunks(&log.partition, &segment)
                    .await?
                    .buffered(DOWNLOADS);
                while let Some(chunk) = chunks.next().await.transpose()? {
                    let wanted = bytes_below(&chunk, offset)..bytes_below(&chunk, end.max(offset));
                    let _ = out.send(vec![(at, chunk.slice(wanted))]).await;
                    done += (chunk.len() as u64).cast_signed();
                    progress(done, total);
                }
                offset = offset.max(end);
            }
        }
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

    pub(super) fn epochs(&self) -> Vec<(i32, i64)> {
        self.remote_epochs
            .iter()
            .map(|it| (it.leader_epoch, it.offset))
            .collect()
    }
}

/// The size of the leading batches that end below an offset.
pub(super) fn bytes_below(batches: &[u8], offset: i64) -> usize {
    let below = AnyBatches::new(batches)
        .map_while(Result::ok)
        .take_while(|it| it.last_offset() < offset);
    below.map(|it| it.bytes().len()).sum()
}

/// Repeats a request after each error of the store, with the delays in `RETRY_SECONDS`.
pub(super) async fn with_retries<T, F: Future<Output = Result<T, Fault>>>(
    request: impl Fn() -> F,
) -> Result<T, Fault> {
    for seconds in RETRY_SECONDS {
        match request().await {
            Err(Fault::Store(_)) => clock::sleep(Duration::from_secs(seconds)).await,
            result => return result,
        }
    }
    request().await
}
