//! Checks the objects of a copy before a replica gives up its own records for them.
//!
//! A bucket guards the content of an object, and changes its tag at each write. The records are read
//! back only without that guarantee: from a directory, or after the objects were rewritten or moved.

use crate::fault::Fault;
use crate::list::record::TopicIdPartitionEntry;
use crate::list::state::RemoteSegment;
use crate::objects::{self, LOG, damaged};
use crate::storage::TieredStorage;

impl TieredStorage {
    pub(crate) async fn verify_copy(
        &self,
        partition: &TopicIdPartitionEntry,
        segment: &RemoteSegment,
    ) -> Result<(), Fault> {
        let key = objects::key(partition, segment, LOG);
        let ((size, tag), (indexes, _)) = tokio::try_join!(
            self.objects.head(&key),
            self.objects.indexes(partition, segment)
        )?;
        if size != segment.size {
            return Err(damaged(&key, "its size is not that of the segment"));
        }
        if tag.is_some() && tag == indexes.log_tag {
            return Ok(());
        }
        for (number, chunk) in indexes.chunks.iter().enumerate() {
            let _buffer = self.transfer_buffer().await;
            let (_, range) = indexes.bounds(number, segment.offsets.start);
            let bytes = self.objects.get_exactly(&key, range).await?;
            if objects::checksum_of(bytes).await? != chunk.checksum {
                return Err(damaged(&key, "the checksum of a chunk is wrong"));
            }
        }
        Ok(())
    }
}
