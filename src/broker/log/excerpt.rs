//! Batches from remote storage in the files of a segment, so that they are read like those of a
//! log.
//!
//! Such a temporary segment is called an *excerpt*.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::config::LogConfig;
use super::fault::Fault;
use super::file_cache::{FileCache, LazyFile};
use super::index::txn_index::AbortedTxn;
use super::leader_epochs::LeaderEpochs;
use super::read::{LogReader, SharedState};
use super::segment::{AppendedBatch, Segment};
use barnabas_protocol::records::any_batch::AnyBatches;

/// The distance between two entries of the indexes. A search reads this much from the page cache.
const INDEX_INTERVAL_BYTES: usize = 16 << 10;
/// The size of an entry of the time index, which is larger than one of the offset index.
const INDEX_ENTRY_BYTES_MAX: usize = 12;

/// A directory for excerpts, whose files share the limit of open files with the logs.
#[derive(Clone, Debug)]
pub struct ExcerptDir {
    pub(crate) path: PathBuf,
    pub(crate) files: Arc<FileCache>,
}

/// Some batches of a partition in temporary files, which are never synced.
#[derive(Clone, Debug)]
pub struct Excerpt {
    segment: Arc<Segment>,
    config: Arc<LogConfig>,
}

impl ExcerptDir {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Stores checked batches, none of which begins below `base_offset`. `name` must be unique.
    /// Blocks on disk I/O.
    pub fn store(
        &self,
        name: &str,
        base_offset: i64,
        batches: &[u8],
        aborted: &[AbortedTxn],
    ) -> Result<Excerpt, Fault> {
        let config = Arc::new(LogConfig::default());
        let suffix = format!(".{name}");
        // The indexes are created at their largest size, which should not be that of a whole
        // segment.
        let index_bytes = (batches.len() / INDEX_INTERVAL_BYTES + 4) * INDEX_ENTRY_BYTES_MAX;
        let segment =
            Segment::open_with_suffix(&self.files, &self.path, base_offset, index_bytes, &suffix)?;
        let excerpt = Excerpt {
            segment: Arc::new(segment),
            config,
        };
        if let Err(fault) = excerpt.fill(batches, aborted) {
            let _ = excerpt.remove();
            return Err(fault);
        }
        Ok(excerpt)
    }
}

impl Excerpt {
    /// Writes the batches to the empty segment, and builds its three indexes.
    fn fill(&self, batches: &[u8], aborted: &[AbortedTxn]) -> Result<(), Fault> {
        let segment = &self.segment;
        segment.create_files()?;
        segment.write_at_end(&[batches])?;
        let mut position = 0;
        let mut last_indexed = 0;
        let mut end_offset = segment.base_offset;
        for batch in AnyBatches::new(batches).map_while(Result::ok) {
            let header = batch.header(end_offset);
            let needs_index_entry = position - last_indexed > INDEX_INTERVAL_BYTES as u64;
            if needs_index_entry {
                last_indexed = position;
            }
            let appended = AppendedBatch {
                base_offset: header.base_offset,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
                needs_index_entry,
            };
            segment.index_batch(position, appended)?;
            position += batch.bytes().len() as u64;
            end_offset = header.next_offset();
        }

        // `write_at_end` does not change the size that readers see. This call sets it.
        segment.truncate_file(position)?;
        for transaction in aborted {
            segment.txn_index.append(*transaction)?;
        }
        segment.trim_and_release()?;
        segment.release_files();
        Ok(())
    }

    /// A reader of a log that has only these offsets of the excerpt.
    pub fn reader(&self, offsets: Range<i64>) -> LogReader {
        let segments = vec![self.segment.clone()];
        let config = self.config.clone();

        LogReader::new(SharedState::new(
            segments,
            offsets,
            LeaderEpochs::default(),
            config,
        ))
    }

    /// Deletes the files. Responses that are being sent keep theirs open. Blocks on disk I/O.
    pub fn remove(&self) -> Result<(), Fault> {
        let files = self.segment.all_files().into_iter();

        // Unlike `try_for_each`, this goes on after an error, and returns the first one.
        files
            .map(LazyFile::close_and_delete)
            .fold(Ok(()), Result::and)
    }
}
