//! The requests for the objects of a segment. Each has a deadline, so a store that hangs stops no
//! job for ever.
//!
//! - `format`: the keys of the objects, and the content of a manifest.

mod format;

use std::collections::BTreeSet;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use crate::fault::Fault;
use crate::indexes::{self, Indexes};
use crate::list::record::TopicIdPartitionEntry;
use crate::list::state::RemoteSegment;
use crate::store::{COMPLETION_TIMEOUT, Pace, Store, StoreError, StoreResult, Tag};
use barnabas_base::Uuid;
use barnabas_log::remote_part::History;
use barnabas_os::{clock, tasks};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::checksum::crc32c;

pub use self::format::{
    BACKUP_FOLDER, INDEXES, LOG, MANIFEST, NAME_BYTES_MAX, SUFFIXES, SegmentName, folder, key,
    keys, parse_key,
};
pub(crate) use self::format::{manifest, parse_manifest};

/// Longer than a request to S3 takes with all its repetitions.
const DEADLINE: Duration = Duration::from_secs(120);
pub const MANIFEST_BYTES_MAX: u64 = 1 << 20;
const INDEXES_BYTES_MAX: u64 = 1 << 30;
/// The parts of one object that are on their way at once.
const PARTS_AT_ONCE: usize = 4;
const MANIFESTS_AT_ONCE: usize = 8;

/// A store whose requests have deadlines, and whose errors name their keys.
#[derive(Clone)]
pub struct Objects(pub Arc<dyn Store>);

pub(crate) async fn in_time<T>(key: &str, request: StoreResult<'_, T>) -> Result<T, Fault> {
    within(DEADLINE, key, request).await
}

async fn within<T>(limit: Duration, key: &str, request: StoreResult<'_, T>) -> Result<T, Fault> {
    let late = || StoreError::Failed(format!("no response within {} s", limit.as_secs()));
    let result = clock::timeout(limit, request).await;
    result
        .unwrap_or_else(|_| Err(late()))
        .map_err(|source| Fault::Store {
            key: key.to_owned(),
            source,
        })
}

impl Objects {
    pub async fn put(&self, key: &str, content: Bytes) -> Result<Tag, Fault> {
        in_time(key, self.0.put(key, content)).await
    }

    pub async fn put_paced(&self, key: &str, content: Bytes, pace: Pace) -> Result<Tag, Fault> {
        in_time(key, self.0.put_paced(key, content, pace)).await
    }

    pub async fn create(&self, key: &str, content: Bytes) -> Result<(), Fault> {
        in_time(key, self.0.create(key, content)).await
    }

    pub(crate) async fn replace(&self, key: &str, former: Bytes, new: Bytes) -> Result<(), Fault> {
        in_time(key, self.0.replace(key, former, new)).await
    }

    /// Writes an object whose parts are read only when they can be sent.
    pub(crate) async fn put_parts(
        &self,
        key: &str,
        parts: impl Stream<Item = Result<Bytes, Fault>> + Send,
    ) -> Result<Tag, Fault> {
        let mut object = in_time(key, self.0.begin(key)).await?;
        let sent = {
            let requests = parts.map_ok(|part| in_time(key, object.add(part)));
            let mut results = pin!(requests.try_buffer_unordered(PARTS_AT_ONCE));
            loop {
                match results.next().await {
                    Some(Ok(())) => {}
                    last => break last.unwrap_or(Ok(())),
                }
            }
        };
        let result = match sent {
            Ok(()) => within(COMPLETION_TIMEOUT, key, object.complete()).await,
            Err(fault) => Err(fault),
        };
        if result.is_err() {
            let _ = in_time(key, object.abort()).await;
        }
        result
    }

    pub async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, Fault> {
        in_time(key, self.0.get(key, range)).await
    }

    /// Reads a range of an object that should have at least `range.end` bytes.
    pub(crate) async fn get_exactly(&self, key: &str, range: Range<u64>) -> Result<Bytes, Fault> {
        let is_short = match self.get(key, range.clone()).await {
            Ok(bytes) if bytes.len() as u64 == range.end - range.start => return Ok(bytes),
            Ok(_) => Ok(()),
            Err(fault) if fault.is_loss() => Err(fault),
            // A range beyond the end fails like any other request.
            Err(fault) => {
                if self.is_shorter(key, range.end).await {
                    Ok(())
                } else {
                    Err(fault)
                }
            }
        };
        is_short?;
        Err(damaged(key, "it is too short"))
    }

    /// Whether the object has fewer than `bytes` bytes, which would explain a failed read. The
    /// timeout is short, so that a store that hangs hardly delays the report of that failure.
    pub async fn is_shorter(&self, key: &str, bytes: u64) -> bool {
        let size = clock::timeout(Duration::from_secs(5), self.head(key)).await;
        matches!(size, Ok(Ok((size, _))) if size < bytes)
    }

    pub async fn head(&self, key: &str) -> Result<(u64, Tag), Fault> {
        in_time(key, self.0.head(key)).await
    }

    pub async fn delete(&self, keys: Vec<String>) -> Result<(), Fault> {
        // S3 deletes at most 1,000 objects in one request.
        for keys in keys.chunks(1000) {
            in_time(&keys[0], self.0.delete(keys.to_vec())).await?;
        }
        Ok(())
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, Fault> {
        in_time(folder, self.0.list(folder)).await
    }

    /// The segment that a manifest describes, without its origin; `None` if that is damaged.
    pub async fn manifest(&self, key: &str) -> Result<Option<RemoteSegment>, Fault> {
        let bytes = self.get(key, 0..MANIFEST_BYTES_MAX).await?;
        Ok(parse_manifest(key, &bytes))
    }

    /// Reads the manifests of a partition, except those of the `known` segments. The segment with
    /// the highest first offset comes first. Each item has the result of [`Self::manifest`] and the
    /// key.
    async fn read_manifests(
        &self,
        partition: &TopicIdPartitionEntry,
        known: &BTreeSet<Uuid>,
    ) -> Result<impl Stream<Item = (Result<Option<RemoteSegment>, Fault>, String)>, Fault> {
        let mut listed = self.list(&folder(partition)).await?;
        listed.retain(|(key, _)| {
            key.ends_with(MANIFEST) && parse_key(key).is_some_and(|it| !known.contains(&it.id))
        });
        listed.sort_unstable();
        let reads = listed.into_iter().rev().map(move |(key, size)| async move {
            match size {
                0 => (Ok(None), key),
                _ => (self.manifest(&key).await, key),
            }
        });
        Ok(stream::iter(reads).buffered(MANIFESTS_AT_ONCE))
    }

    /// The segments of a partition that have an intact manifest, except the `known` ones.
    pub(crate) async fn segments_except(
        &self,
        partition: &TopicIdPartitionEntry,
        known: &BTreeSet<Uuid>,
    ) -> Result<Vec<RemoteSegment>, Fault> {
        let mut reads = pin!(self.read_manifests(partition, known).await?);
        let mut found = Vec::new();
        while let Some((read, _)) = reads.next().await {
            match read {
                Err(fault) if fault.is_loss() => {}
                read => found.extend(read?),
            }
        }
        Ok(found)
    }

    /// The key of a manifest of the partition whose segment has, or may have, records from an
    /// offset on.
    pub(crate) async fn find_records_from(
        &self,
        partition: &TopicIdPartitionEntry,
        offset: i64,
    ) -> Result<Option<String>, Fault> {
        let none = BTreeSet::new();
        let mut reads = pin!(self.read_manifests(partition, &none).await?);
        // The segments of different leaders overlap, so the last one need not end last.
        let mut is_last = true;
        while let Some((read, key)) = reads.next().await {
            match read {
                Ok(Some(segment)) if segment.offsets.end <= offset => is_last = false,
                Ok(None) if !is_last => {}
                // A damaged manifest may have been adopted while it was intact.
                Ok(_) => return Ok(Some(key)),
                Err(fault) if fault.is_loss() => {}
                Err(fault) => return Err(fault),
            }
        }
        Ok(None)
    }

    /// The first batch of a segment with records from an offset on.
    pub async fn batch_at(
        &self,
        partition: &TopicIdPartitionEntry,
        segment: &RemoteSegment,
        offset: i64,
    ) -> Result<Bytes, Fault> {
        let key = key(partition, segment, LOG);
        let (indexes, _) = self.indexes(partition, segment).await?;
        let Some(chunk) = indexes.chunk_at(offset) else {
            return Ok(Bytes::new());
        };
        let bytes = self
            .get_exactly(&key, indexes.bounds(chunk, 0).bytes)
            .await?;
        if crc32c(&bytes) != indexes.chunks[chunk].checksum {
            return Err(damaged(&key, "the checksum of a chunk is wrong"));
        }
        let found = AnyBatches::new(&bytes)
            .flatten()
            .find(|it| it.last_offset() >= offset);
        Ok(found
            .map(|it| bytes.slice_ref(it.bytes()))
            .unwrap_or_default())
    }

    pub(crate) async fn indexes(
        &self,
        partition: &TopicIdPartitionEntry,
        segment: &RemoteSegment,
    ) -> Result<(Indexes, History), Fault> {
        let key = key(partition, segment, INDEXES);
        let bytes = match self.get(&key, 0..INDEXES_BYTES_MAX).await {
            Err(fault) if !fault.is_loss() && self.is_shorter(&key, 1).await => Bytes::new(),
            bytes => bytes?,
        };
        let decoded = indexes::decode(&bytes, segment.id, &segment.offsets, segment.size);
        decoded.map_err(|why| damaged(&key, why))
    }
}

pub(crate) async fn checksum_of(bytes: Bytes) -> Result<u32, Fault> {
    let computed = tasks::spawn_blocking(move || crc32c(&bytes)).await;
    computed.or(Err(Fault::Obsolete))
}

pub(crate) fn damaged(key: &str, why: &'static str) -> Fault {
    let key = key.to_owned();
    Fault::Damaged { key, why }
}
