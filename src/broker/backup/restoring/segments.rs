//! Downloads the remote segments that precede the saved batches of tiered logs. A restored cluster
//! reads them where they are, so only a single topic and a check need this.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::StreamExt;
use tokio::sync::mpsc;

use super::download::{Damage, Download, Part, Piece};
use super::reading::{DOWNLOADS, Progress};
use crate::archive::Archive;
use crate::fault::Fault;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::copies::bytes_below;
use barnabas_tiered_storage::list::state::RemoteSegment;

/// The wanted part of a segment.
struct Portion<'a> {
    /// The index of its log in the selection.
    log: usize,
    segment: &'a RemoteSegment,
    /// The first offset that was not sent yet. It rises with each chunk, so that another attempt
    /// sends nothing twice.
    next: AtomicI64,
    end: i64,
}

impl Download<'_> {
    /// Sends the batches of the remote segments to `out`, for each log by ascending offset.
    pub async fn read_segments<T: From<Part>>(
        &self,
        archive: &Archive,
        out: &mpsc::Sender<T>,
        progress: Progress<'_>,
    ) -> Result<Damage, Fault> {
        let mut damage = Damage::default();
        let mut done = 0;
        let total = self.selection.segment_bytes();
        for (at, log) in self.selection.logs.iter().enumerate() {
            let mut offset = self.ends[at];
            let epochs = log.epochs();
            for segment in &log.segments() {
                // After an unclean election, a segment may go on with records that the log has
                // replaced.
                let end = segment.agreed_end(&epochs).unwrap_or(offset);
                let portion = Portion {
                    log: at,
                    segment,
                    next: offset.into(),
                    end: end.min(log.copy.start),
                };
                let send = || self.send(archive, &portion, out);
                match self.patience.read(archive, send).await {
                    Err(fault) if fault.is_loss() && self.tolerance.accepts_more => {
                        damage.objects.extend(fault.lost_object().map(Into::into));
                        let part = Part::of(Piece {
                            log: at,
                            offsets: portion.rest(),
                            batches: None,
                        });
                        damage.add(self.selection, &part);
                        let _ = out.send(part.into()).await;
                    }
                    sent => sent?,
                }
                offset = offset.max(portion.end);
                done += segment.size.cast_signed();
                progress(done, total);
            }
        }
        Ok(damage)
    }

    async fn send<T: From<Part>>(
        &self,
        archive: &Archive,
        portion: &Portion<'_>,
        out: &mpsc::Sender<T>,
    ) -> Result<(), Fault> {
        if portion.rest().is_empty() {
            return Ok(());
        }
        let partition = &self.selection.logs[portion.log].partition;
        let chunks = archive.objects.chunks(partition, portion.segment).await?;
        let mut chunks = chunks.buffered(DOWNLOADS);
        while let Some(chunk) = chunks.next().await.transpose()? {
            let Range { start, end } = portion.rest();
            let wanted = bytes_below(&chunk, start)..bytes_below(&chunk, end.max(start));
            let batches = chunk.slice(wanted);
            let Some(last) = AnyBatches::new(&batches).flatten().last() else {
                continue;
            };
            let next = last.last_offset() + 1;
            let part = Part::of(Piece {
                log: portion.log,
                offsets: start..next,
                batches: Some(batches),
            });
            let _ = out.send(part.into()).await;
            portion.next.store(next, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Portion<'_> {
    fn rest(&self) -> Range<i64> {
        self.next.load(Ordering::Relaxed)..self.end
    }
}
