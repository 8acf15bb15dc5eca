//! Deletes objects from the store. The leader of a partition of `__remote_log_metadata` does that
//! for all segments that the partition lists, since a deleted topic has no leader of its own. A
//! segment stays listed until its objects are gone, so a deletion that is interrupted is repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::fault::Fault;
use crate::list::APPEND_RECORDS_MAX;
use crate::list::follower::{Freshness, PartitionKey};
use crate::list::record::{
    self, ListRecord, RemotePartitionDeleteMetadataRecord, TopicIdPartitionEntry,
};
use crate::list::state::{PartitionSegments, RemoteSegment};
use crate::objects;
use crate::owner::Sharing;
use crate::stats::Counter;
use crate::storage::{TieredStorage, is_tiered_in};
use barnabas_base::TopicId;
use barnabas_base::logging::info;
use barnabas_os::clock;
use barnabas_quorum::{PublishedImage, spans_rebuild};

const LOGGER: &str = "barnabas::tiered::removal";

/// The time after which a former leader that still runs has surely ended its upload.
const UPLOAD_TIME_MAX_MS: i64 = 10 * 60 * 1000;

/// What the metadata says of a topic that has remote segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The topic is tiered, or the metadata proves nothing.
    Kept,
    SwitchedOff,
    Deleted,
}

/// The topics that were tiered when this broker has started.
#[derive(Default)]
pub(crate) struct TieredAtStart {
    topics: BTreeSet<TopicId>,
    metadata_offset: i64,
}

impl TieredAtStart {
    pub(crate) fn of(metadata: &PublishedImage) -> Self {
        let image = &metadata.image;
        let resources = image.configs.sorted().into_iter();
        let tiered = resources.filter(|(resource, options)| resource.is_tiered(options));
        let topics = tiered.filter_map(|(it, _)| image.topics.topic_by_name(&it.name));
        Self {
            topics: topics.map(|it| it.id).collect(),
            metadata_offset: metadata.end_offset,
        }
    }
}

/// A topic that the metadata lacks is not necessarily deleted. This broker's metadata may be older
/// than the topic, or the quorum may have been rebuilt from a backup that lacks it. So its absence
/// counts only if the metadata has passed an offset at which the topic was tiered, with no rebuild
/// in between.
///
/// An upload from before a rebuild gives no such offset. But every broker starts after a rebuild,
/// so `start` has one for each topic that has survived it.
fn fate_of(segments: &PartitionSegments, metadata: &PublishedImage, start: &TieredAtStart) -> Fate {
    let key = segments.partition.key();
    let offset = metadata.end_offset;
    let seen_at = start
        .topics
        .contains(&key.0)
        .then_some(start.metadata_offset);
    let is_later = segments
        .tiered_at
        .map(|at| at.max(seen_at.unwrap_or(at)))
        .is_some_and(|at| offset >= at && !spans_rebuild(at, offset));
    if segments.is_marked {
        Fate::Deleted
    } else if !is_later || is_tiered_in(&metadata.image, key) {
        Fate::Kept
    } else if metadata.image.topics.topic_by_id(key.0).is_some() {
        Fate::SwitchedOff
    } else {
        Fate::Deleted
    }
}

/// Whether the broker of an unfinished copy has probably stopped working on it. A mistake costs
/// only that upload: no replica relies on an unfinished copy, and the record that gives it up has
/// no effect on one that has finished first.
fn is_abandoned(copy: &RemoteSegment, key: PartitionKey, metadata: &PublishedImage) -> bool {
    let Some(origin) = copy
        .origin
        .filter(|it| it.metadata_offset <= metadata.end_offset)
    else {
        return false;
    };
    let image = &metadata.image;
    // The epoch of a broker is the offset of its registration.
    let registration = image.brokers.registration(copy.broker);
    let has_restarted = registration.is_none_or(|it| it.epoch >= origin.metadata_offset);
    let leads = image
        .partition_by_id(key.0, key.1)
        .is_some_and(|it| it.leader == copy.broker);
    let is_old = clock::wall_ms().saturating_sub(copy.started_ms) > UPLOAD_TIME_MAX_MS;
    has_restarted
        || !image.is_alive(copy.broker)
        || (is_old && !(leads && is_tiered_in(image, key)))
}

/// Whether a partition has segments to delete, or unfinished copies to give up.
fn has_duties(
    segments: &PartitionSegments,
    metadata: &PublishedImage,
    start: &TieredAtStart,
) -> bool {
    let key = segments.partition.key();
    let has_segments_to_delete = match fate_of(segments, metadata, start) {
        Fate::Kept => false,
        Fate::SwitchedOff => segments.finished.values().any(|it| it.is_in(None)),
        Fate::Deleted => true,
    };
    has_segments_to_delete
        || segments.deleting.values().any(|it| it.is_in(None))
        || segments
            .copying
            .values()
            .any(|it| is_abandoned(it, key, metadata))
}

impl TieredStorage {
    /// Carries out the deletions that are due in one partition of `__remote_log_metadata`.
    pub(crate) async fn remove_objects(
        &self,
        list_partition: PartitionKey,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let listed = self.list.read(list_partition, freshness).await?;
        let metadata = self.metadata();
        let due: Vec<_> = listed.with_state(|state| {
            let due = state
                .partitions
                .iter()
                .filter(|it| has_duties(it.1, &metadata, self.tiered_at_start()));
            due.map(|(key, _)| *key).collect()
        })?;
        let lag = listed.with_state(|state| {
            let partitions = state.partitions.values();
            let deleted = partitions.filter(|it| it.is_marked);
            deleted.flat_map(|it| it.all()).map(|it| it.size).collect()
        })?;
        self.views
            .lock()
            .entry(list_partition)
            .or_default()
            .delete_lag = lag;
        let mut result = Ok(());
        for key in due {
            let limit = self
                .options()
                .config
                .remote_log_manager_expiration_thread_pool_size;
            let _slot = self.deletions.take(limit).await;
            let segments = self.listed_segments(key).await?;
            let removed = self.remove_objects_of(&segments).await;
            // The wait after a move is no failure.
            if !matches!(removed, Ok(()) | Err(Fault::Sharing(Sharing::Moved { .. }))) {
                self.count(&segments.partition.name, Counter::DeleteErrors, 1);
            }
            result = result.and(removed);
        }
        result
    }

    /// The first call must come before this broker serves clients.
    pub(crate) fn tiered_at_start(&self) -> &TieredAtStart {
        self.tiered_at_start
            .get_or_init(|| TieredAtStart::of(&self.metadata()))
    }

    /// Gives up the abandoned copies of one partition, and deletes the objects that are due.
    async fn remove_objects_of(&self, segments: &PartitionSegments) -> Result<(), Fault> {
        let name = &segments.partition;
        let key = segments.partition.key();
        let metadata = self.metadata();
        let abandoned = segments
            .copying
            .values()
            .filter(|it| is_abandoned(it, key, &metadata));
        self.record(key, abandoned.map(|it| self.give_up(name, it.id)).collect())
            .await?;
        match fate_of(segments, &metadata, self.tiered_at_start()) {
            Fate::Kept => {}
            Fate::SwitchedOff => self.release_all(segments).await?,
            Fate::Deleted => return self.purge(segments).await,
        }
        let mut deleting = Vec::from_iter(self.listed_segments(key).await?.deleting.into_values());
        deleting.retain(|it| it.is_in(None) && !self.is_in_backup(it));
        for segments in deleting.chunks(APPEND_RECORDS_MAX) {
            self.delete_segments(name, segments).await?;
        }
        Ok(())
    }

    /// Begins the deletion of all segments of a topic whose tiering was switched off.
    ///
    /// The topic may be tiered again by now, so this needs current metadata. It can also be tiered
    /// again while these records are on their way. They are therefore conditional: a replica that
    /// relies on one of the copies declares it finished again first, which cancels them (see
    /// `confirmed_cover`).
    async fn release_all(&self, segments: &PartitionSegments) -> Result<(), Fault> {
        let finished = Vec::from_iter(segments.finished.values().filter(|it| it.is_in(None)));
        let name = &segments.partition;
        if !finished.is_empty()
            && fate_of(
                segments,
                &self.current_metadata().await?,
                self.tiered_at_start(),
            ) == Fate::SwitchedOff
        {
            let condition = [record::IF_UNUSED_SINCE, &segments.used_at.to_be_bytes()].concat();
            let records = finished
                .iter()
                .map(|it| self.delete_if(name, it.id, condition.clone().into()));
            self.record(name.key(), records.collect()).await?;
        }
        Ok(())
    }

    /// Fails if these segments are in another store than that of this broker, or if it must not
    /// delete there. In another store their objects would be missing, which counts as a successful
    /// deletion, and the segments would be forgotten while their real objects remain.
    async fn verify_store_of<'a>(
        &self,
        segments: impl IntoIterator<Item = &'a Arc<RemoteSegment>>,
    ) -> Result<(), Fault> {
        let stores = Vec::from_iter(segments.into_iter().filter_map(|it| Some(it.origin?.store)));
        let own = self.verify_sole_owner().await?;
        if stores.iter().all(|it| *it == own) {
            Ok(())
        } else {
            Err(Fault::other_store())
        }
    }

    async fn delete_segments(
        &self,
        name: &TopicIdPartitionEntry,
        segments: &[Arc<RemoteSegment>],
    ) -> Result<(), Fault> {
        self.verify_store_of(segments).await?;
        self.count(&name.name, Counter::DeleteRequests, segments.len() as u64);
        // Manifests go first, so that none describes a segment whose records are gone.
        let keys = objects::SUFFIXES.iter().rev();
        let keys = keys.flat_map(|suffix| segments.iter().map(|it| objects::key(name, it, suffix)));
        self.objects.delete(keys.collect()).await?;
        let records = segments
            .iter()
            .map(|it| self.update(name, it.id, record::DELETE_FINISHED));
        self.record(name.key(), records.collect()).await?;
        info!(partition = %format_args!("{}-{}", name.name, name.partition), segments = segments.len(), "deleted segments from remote storage");
        Ok(())
    }

    /// Deletes all objects of a partition whose topic is deleted, including those of segments that
    /// are not listed.
    async fn purge(&self, segments: &PartitionSegments) -> Result<(), Fault> {
        let name = &segments.partition;
        let key = segments.partition.key();
        let state = |remote_partition_delete_state| {
            ListRecord::PartitionDelete(RemotePartitionDeleteMetadataRecord {
                topic_id_partition: name.clone(),
                broker_id: self.links.node,
                event_timestamp_ms: clock::wall_ms(),
                remote_partition_delete_state,
            })
        };
        if !segments.is_marked {
            let begun = [record::PARTITION_MARKED, record::PARTITION_STARTED].map(state);
            self.record(key, begun.into()).await?;
        }
        if self.has_backup() {
            // The backup keeps a segment for a while after its deletion has begun. These records
            // store that time.
            let begun = segments
                .finished
                .keys()
                .map(|id| self.update(name, *id, record::DELETE_STARTED));
            self.record(key, begun.collect()).await?;
        }
        let segments = self.listed_segments(key).await?;
        if segments.deleting.values().any(|it| self.is_in_backup(it)) {
            return Ok(());
        }
        self.verify_store_of(Vec::from_iter(segments.all())).await?;
        self.count(&name.name, Counter::DeleteRequests, 1);
        let mut keys = Vec::from_iter(segments.all().flat_map(|it| objects::keys(name, it)));
        let found = self.objects.list(&objects::folder(name)).await?;
        keys.extend(found.into_iter().map(|(key, _)| key));
        keys.sort_unstable();
        keys.dedup();
        self.objects.delete(keys).await?;
        // An upload that still runs may add objects, which the next round deletes.
        if !segments.copying.values().any(|it| it.is_in(None)) {
            self.record(key, vec![state(record::PARTITION_FINISHED)])
                .await?;
            info!(partition = %format_args!("{}-{}", name.name, name.partition), "deleted the remote segments of a deleted topic");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;
    use barnabas_metadata::image::MetadataImage;
    use barnabas_metadata::record::{Record, TopicRecord};

    #[test]
    fn only_later_metadata_of_the_same_history_proves_that_a_topic_is_gone() {
        let topic_id = TopicId(Uuid([7; 16]));
        let mut segments = PartitionSegments {
            tiered_at: Some(100),
            ..PartitionSegments::default()
        };
        segments.partition.id = topic_id;
        let fate = |image: &MetadataImage, end_offset| {
            let image = Arc::new(image.clone());
            fate_of(
                &segments,
                &PublishedImage { image, end_offset },
                &TieredAtStart::default(),
            )
        };
        let mut image = MetadataImage::default();
        let fates = [99, 100, 1_000_000_050].map(|offset| fate(&image, offset));
        assert_eq!(fates, [Fate::Kept, Fate::Deleted, Fate::Kept]);
        let name = "orders".into();
        image
            .replay(&Record::Topic(TopicRecord { name, topic_id }))
            .unwrap();
        assert_eq!(
            [fate(&image, 99), fate(&image, 100)],
            [Fate::Kept, Fate::SwitchedOff]
        );
    }
}
