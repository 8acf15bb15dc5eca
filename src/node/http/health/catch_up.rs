//! Whether a broker has caught up since its start, which lets a rolling update go on to the next one.
//!
//! Each replica has to be in sync only once, so a later lag takes no node out of service. A partition
//! without a leader cannot be copied, and its leader may start only after this check has passed. So
//! it counts only while it has a leader.

use parking_lot::Mutex;

use super::partitions::PartitionList;
use barnabas_base::{NodeId, TopicId, TopicPartition};
use barnabas_metadata::image::MetadataImage;

/// The replicas that no check has found in sync; `None` before the first check.
#[derive(Default)]
pub(super) struct CatchUp(Mutex<Option<Vec<(TopicId, i32)>>>);

impl CatchUp {
    /// Names the partitions in which the broker has yet to catch up, and forgets those in which it
    /// has. `image` must have the registration of this process, since an older one has the ISRs of
    /// its predecessor.
    pub(super) fn reason(&self, image: &MetadataImage, node: NodeId) -> Option<String> {
        let all = || {
            image
                .partitions_on_broker(node)
                .map(|it| (it.topic.id, it.index))
                .collect()
        };
        let mut behind = PartitionList::default();
        self.0
            .lock()
            .get_or_insert_with(all)
            .retain(|&(id, index)| {
                let found = image
                    .topics
                    .topic_by_id(id)
                    .and_then(|it| Some((it, it.partitions.get(&index)?)));
                let Some((topic, it)) = found else {
                    return false;
                };
                // A reassignment may take hours, and its partition keeps the former replicas meanwhile.
                let is_pending = it.replicas.contains(&node)
                    && !it.isr.contains(&node)
                    && !it.adding.contains(&node);
                if is_pending && it.has_leader() {
                    behind.add(TopicPartition {
                        topic: topic.name.clone(),
                        partition: index,
                    });
                }
                is_pending
            });
        (!behind.is_empty())
            .then(|| format!("catching up: the broker is not yet in sync in {behind}"))
    }
}
