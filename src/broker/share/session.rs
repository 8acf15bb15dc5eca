//! A share session: the partitions that one member of a group fetches from this broker, and the
//! epoch that orders its requests (ShareSession).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use barnabas_base::TopicId;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;

/// The epoch of the request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of the request that closes it.
pub const FINAL_EPOCH: i32 = -1;

/// A partition as a request names it. It need not exist.
pub type PartitionId = (TopicId, i32);

/// The session of one member.
pub struct ShareSession {
    pub(crate) group: Arc<str>,
    pub member: Arc<str>,
    /// Stops when the session is closed or replaced.
    pub(super) lifetime: Tasks,
    contents: Mutex<Contents>,
}

struct Contents {
    next_epoch: i32,
    /// The number of fetches so far, by which `rotate` shifts the partitions.
    fetches: usize,
    /// For each partition, whether the next response lists it even without records.
    partitions: BTreeMap<PartitionId, bool>,
}

impl ShareSession {
    pub(super) fn new(group: Arc<str>, member: Arc<str>) -> Self {
        Self {
            group,
            member,
            lifetime: Tasks::new(),
            contents: Mutex::new(Contents {
                next_epoch: INITIAL_EPOCH + 1,
                fetches: 0,
                partitions: BTreeMap::new(),
            }),
        }
    }

    /// Checks the epoch of a request and advances the session to the next one. `FINAL_EPOCH` is
    /// always accepted.
    pub(super) fn advance(&self, epoch: i32) -> Result<(), ErrorCode> {
        let mut contents = self.contents.lock();
        if epoch == contents.next_epoch {
            contents.next_epoch = epoch.checked_add(1).unwrap_or(INITIAL_EPOCH + 1);
        } else if epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(())
    }

    /// Adds partitions, and then removes others.
    pub fn update(
        &self,
        added: impl IntoIterator<Item = PartitionId>,
        forgotten: impl IntoIterator<Item = PartitionId>,
    ) {
        let partitions = &mut self.contents.lock().partitions;
        for id in added {
            partitions.entry(id).or_insert(true);
        }
        for id in forgotten {
            partitions.remove(&id);
        }
    }

    /// Each partition, and whether it is new: no fetch of it has succeeded since it was added or
    /// had an error.
    pub fn partitions(&self) -> Vec<(PartitionId, bool)> {
        let contents = self.contents.lock();
        contents
            .partitions
            .iter()
            .map(|(id, it)| (*id, *it))
            .collect()
    }

    pub(super) fn partition_count(&self) -> usize {
        self.contents.lock().partitions.len()
    }

    /// Rotates the partitions of a fetch, so that each in turn comes first and can use the whole
    /// record limit. Kafka rotates by the epoch, which skips partitions if acknowledgements
    /// alternate with fetches.
    pub fn rotate<T>(&self, partitions: &mut [T]) {
        let mut contents = self.contents.lock();
        partitions.rotate_left(contents.fetches % partitions.len().max(1));
        contents.fetches = contents.fetches.wrapping_add(1);
    }

    /// Notes the outcome of a fetch for a partition. Returns whether the response lists it in any
    /// case: when it is new, with an error, and once after an error.
    pub fn must_list(&self, id: PartitionId, has_error: bool) -> bool {
        let mut contents = self.contents.lock();
        let flag = contents.partitions.get_mut(&id);
        flag.is_some_and(|flag| std::mem::replace(flag, has_error)) || has_error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_counts_requests_and_wraps_to_one() {
        let session = ShareSession::new("g".into(), "m".into());
        let wrong = Err(ErrorCode::InvalidShareSessionEpoch);
        let results = [2, 1, 1, -2, -1, 2].map(|epoch| session.advance(epoch));
        assert_eq!(results, [wrong, Ok(()), wrong, wrong, Ok(()), Ok(())]);
        session.contents.lock().next_epoch = i32::MAX;
        assert_eq!([i32::MAX, 1].map(|it| session.advance(it)), [Ok(()); 2]);
    }
}
