//! The records that a reset of `barnabas dev` has deleted while clients keep running.
//!
//! A reset deletes all records between two tests. A consumer that had not read them all would get
//! OFFSET_OUT_OF_RANGE, move to `latest`, and miss the first records of the next test. So its
//! offset is treated as the end of the deleted records, and it sees a gap like one that compaction
//! leaves.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use barnabas_base::{FastMap, TopicId};
use barnabas_protocol::records::build::BatchBuilder;

/// The end of the deleted records in each partition.
pub type ClearedEnds = Arc<FastMap<(TopicId, i32), i64>>;

#[derive(Default)]
pub struct ClearedRecords(Mutex<ClearedEnds>);

impl ClearedRecords {
    pub fn replace(&self, ends: ClearedEnds) {
        *self.0.lock() = ends;
    }

    /// Moves the offset of a consumer past the deleted records.
    #[cold]
    pub fn skip(&self, partition: (TopicId, i32), offset: i64) -> i64 {
        let end = self.0.lock().get(&partition).copied();
        end.filter(|end| (0..*end).contains(&offset))
            .unwrap_or(offset)
    }
}

/// A batch without records, as compaction leaves one. It moves the position of a consumer to `end`.
#[cold]
pub fn gap_before(end: i64) -> Option<Bytes> {
    BatchBuilder::new(end - 1).build().ok().map(Bytes::from)
}
