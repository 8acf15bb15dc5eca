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

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::cut::{LogCopy, SavedLog};
    use crate::restoring::reading::Selection;
    use crate::testkit::{TestBackup, batch, empty_log, topic_id};
    use barnabas_base::Uuid;
    use barnabas_metadata::remote_segments::RemoteLogSegmentMetadataRecord;
    use barnabas_protocol::codec::{self, message};
    use barnabas_protocol::records::checksum::crc32c;
    use barnabas_tiered_storage::objects::{self, INDEXES, LOG};

    // The stored format of the object `.indexes`. The types of empty lists do not matter.
    message! {
        struct StoredChunk {
            end_offset: i64,
            end_position: i64,
            max_timestamp_ms: i64,
            checksum: i32,
        }

        struct StoredIndexes {
            segment_id: Uuid,
            log_start_offset: i64,
            end_offset: i64,
            chunks: Vec<StoredChunk>,
            aborted: Vec<i64>,
            epochs: Vec<i64>,
            producer_snapshot: Bytes,
        }
    }

    /// Adds a remote segment whose chunks have one batch of ten records each, and returns the key
    /// of its records.
    async fn upload(backup: &TestBackup, log: &mut SavedLog, offsets: Range<i64>) -> String {
        let no_producers = [&[0, 1][..], &crc32c(&[0; 4]).to_be_bytes(), &[0; 4]].concat();
        let mut indexes = StoredIndexes {
            end_offset: offsets.end,
            producer_snapshot: no_producers.into(),
            ..StoredIndexes::default()
        };
        let mut records = Vec::new();
        for start in offsets.clone().step_by(10) {
            let chunk = batch(start..start + 10).build().unwrap();
            records.extend_from_slice(&chunk);
            indexes.chunks.push(StoredChunk {
                end_offset: start + 10,
                end_position: records.len().try_into().unwrap(),
                max_timestamp_ms: 0,
                checksum: crc32c(&chunk).cast_signed(),
            });
        }
        let mut sealed = Vec::new();
        codec::encode(&indexes, 0, true, &mut sealed);
        sealed.extend(crc32c(&sealed).to_be_bytes());
        log.remote.push(RemoteLogSegmentMetadataRecord {
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
            segment_size_in_bytes: records.len().try_into().unwrap(),
            ..Default::default()
        });
        let segment = log.segments().pop().unwrap();
        let key = |suffix| objects::key(&log.partition, &segment, suffix);
        let store = &backup.archive.objects;
        store.put(&key(INDEXES), sealed.into()).await.unwrap();
        store.put(&key(LOG), records.into()).await.unwrap();
        key(LOG)
    }

    /// A log that has these offsets only in remote storage.
    fn tiered_log(remote: Range<i64>) -> SavedLog {
        SavedLog {
            log_start: remote.start,
            copy: LogCopy::empty_at(remote.end),
            ..empty_log("t", topic_id(1))
        }
    }

    /// Returns the offsets whose batches a download delivers, and what it has left out.
    async fn download(
        backup: &TestBackup,
        log: &SavedLog,
        accepts_loss: bool,
    ) -> Result<(Vec<Range<i64>>, Damage), Fault> {
        let cut = backup.write_cut(1, &[log]).await;
        let selection = Selection::new(&cut, None);
        let mut download = Download::of(&selection);
        download.tolerance.accepts_more = accepts_loss;
        let (sender, mut parts) = mpsc::channel::<Part>(16);
        let read = download.read_segments(&backup.archive, &sender, &|_, _| {});
        let damage = read.await?;
        let mut delivered = Vec::new();
        while let Ok(part) = parts.try_recv() {
            for piece in part.pieces {
                if let Some(batches) = piece.batches {
                    assert_eq!(batches, batch(piece.offsets.clone()).build().unwrap());
                    delivered.push(piece.offsets);
                }
            }
        }
        Ok((delivered, damage))
    }

    #[tokio::test]
    async fn overlapping_segments_deliver_each_batch_between_the_log_start_and_the_copy_once() {
        let backup = TestBackup::new();
        let mut log = tiered_log(10..50);
        upload(&backup, &mut log, 0..30).await;
        upload(&backup, &mut log, 20..60).await;
        let (delivered, damage) = download(&backup, &log, false).await.unwrap();
        assert_eq!(delivered, [10..20, 20..30, 30..40, 40..50]);
        assert_eq!(damage, Damage::default());
    }

    #[tokio::test]
    async fn a_segment_that_is_cut_short_loses_only_its_rest_and_only_if_that_is_accepted() {
        let backup = TestBackup::new();
        let mut log = tiered_log(0..40);
        let key = upload(&backup, &mut log, 0..30).await;
        upload(&backup, &mut log, 30..40).await;
        let first_chunk = batch(0..10).build().unwrap();
        let store = &backup.archive.objects;
        store.put(&key, first_chunk.into()).await.unwrap();
        let refused = download(&backup, &log, false).await.unwrap_err();
        assert_eq!(refused.lost_object(), Some(key.as_str()));

        let (delivered, damage) = download(&backup, &log, true).await.unwrap();
        assert_eq!(delivered, [0..10, 30..40]);
        assert_eq!(damage.objects, [key]);
        let lost = damage.ranges.iter().map(|it| (it.start, it.end));
        assert_eq!(Vec::from_iter(lost), [(10, 30)]);
    }
}
