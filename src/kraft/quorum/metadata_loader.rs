//! Applies committed batches to the metadata image and publishes it, as Kafka's MetadataLoader.
//!
//! On a voter the batches come from its own log, once openraft has committed them, so the image
//! never contains uncommitted records. Readers share the image as an `Arc<Image>`. One receiver
//! also gets the changes: each update covers everything committed since the previous one, so it is
//! always the difference between two images that the receiver has seen.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::record::{Record, RecordType};
use barnabas_metadata::support::{Unsupported, check_levels, is_newer_than_kafka_4_1};
use barnabas_os::clock;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::record::{BadRecord, Records};

use super::fault::Fault;
use super::stats::QuorumCounters;
use super::storage::control::INFLATE_MAX;
use super::storage::snapshot::{SnapshotContent, SnapshotId};

/// A committed metadata image and its position in the log.
#[derive(Clone, Debug, Default)]
pub struct PublishedImage {
    /// The metadata image.
    pub image: Arc<MetadataImage>,
    /// The offset after the last record in the image.
    pub end_offset: i64,
}

/// A new metadata image and its differences from the previous one.
#[derive(Clone, Debug)]
pub struct ImageUpdate {
    /// The new metadata image.
    pub published: PublishedImage,
    /// The changes since the previous update. The first update of a receiver contains the whole
    /// image as changes.
    pub changes: Changes,
}

/// Receives every change of the metadata image, in order and without gaps.
#[derive(Debug)]
pub struct ImageUpdates {
    images: watch::Receiver<PublishedImage>,
    pending: Arc<Mutex<PendingChanges>>,
    /// The metadata image of the previous update.
    last: Arc<MetadataImage>,
}

/// The changes since the last update that the receiver took.
#[derive(Debug, Default)]
struct PendingChanges {
    changes: Changes,
    /// Whether a snapshot has replaced the image, so that `changes` is incomplete.
    is_image_replaced: bool,
}

impl ImageUpdates {
    /// Waits for the next metadata image; `None` after the quorum has stopped.
    pub async fn next(&mut self) -> Option<ImageUpdate> {
        let (published, pending) = self.next_image().await?;
        let changes = if pending.is_image_replaced {
            Changes::between(&self.last, &published.image)
        } else {
            let mut changes = pending.changes;
            changes.forget_unseen_topics(&self.last);
            changes
        };
        self.last = published.image.clone();
        Some(ImageUpdate { published, changes })
    }

    async fn next_image(&mut self) -> Option<(PublishedImage, PendingChanges)> {
        self.images.changed().await.ok()?;
        // The image and its changes are updated under this lock, so they always match.
        let mut pending = self.pending.lock();
        let published = self.images.borrow_and_update().clone();
        Some((published, std::mem::take(&mut *pending)))
    }

    /// Waits for a metadata image with all records before `end_offset`, and skips the changes up to
    /// that image. Returns `None` after the quorum has stopped.
    pub async fn skip_to(&mut self, end_offset: i64) -> Option<PublishedImage> {
        loop {
            let (published, _) = self.next_image().await?;
            if published.end_offset >= end_offset {
                self.last = published.image.clone();
                return Some(published);
            }
        }
    }
}

/// Publishes the newest metadata image and collects the changes for the update receiver.
#[derive(Debug)]
pub(super) struct ImagePublisher {
    published: watch::Sender<PublishedImage>,
    pending: Arc<Mutex<PendingChanges>>,
    pub(super) counts: QuorumCounters,
    /// The start time of this process. Older batches are replayed history, which the metrics do not
    /// count.
    created_ms: i64,
}

impl ImagePublisher {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            published: watch::Sender::new(PublishedImage::default()),
            pending: Arc::default(),
            counts: Mutex::default(),
            created_ms: clock::wall_ms(),
        })
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<PublishedImage> {
        self.published.subscribe()
    }

    /// Subscribes to image updates. The first update contains the whole image as changes.
    pub(super) fn updates(&self) -> ImageUpdates {
        let mut seen = self.published.subscribe();
        seen.mark_changed();
        ImageUpdates {
            images: seen,
            pending: Arc::clone(&self.pending),
            last: Arc::default(),
        }
    }
}

/// Applies batches to the metadata image in order, and publishes the result.
#[derive(Debug)]
pub(super) struct MetadataLoader {
    image: MetadataImage,
    position: ImagePosition,
    publisher: Arc<ImagePublisher>,
    /// Set when a snapshot must be written at once; see the method of the same name.
    needs_snapshot: bool,
    /// The records of the snapshot at offset 0, until the first record of the log is replayed.
    bootstrap_records: Vec<Record>,
}

/// The position of the metadata image in the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ImagePosition {
    /// The id of a snapshot of the image at this position.
    pub(super) id: SnapshotId,
    pub(super) last_timestamp: i64,
}

impl MetadataLoader {
    /// Creates a loader with an empty metadata image.
    pub(super) fn new(publisher: Arc<ImagePublisher>) -> Self {
        Self {
            image: MetadataImage::default(),
            position: ImagePosition::default(),
            publisher,
            needs_snapshot: false,
            bootstrap_records: Vec::new(),
        }
    }

    /// Replaces the image with that of a snapshot and publishes it. The records of a snapshot at
    /// offset 0 are not committed: the first active controller appends them to the log (KIP-1170).
    pub(super) fn load_snapshot(
        &mut self,
        id: SnapshotId,
        content: &SnapshotContent,
    ) -> Result<(), Fault> {
        let mut image = MetadataImage::default();
        let (committed, bootstrap) = match id.end_offset {
            0 => (&[][..], content.records.clone()),
            _ => (&content.records[..], Vec::new()),
        };
        self.bootstrap_records = bootstrap;
        for (offset, record) in committed.iter().enumerate() {
            let replayed = image.replay(record);
            replayed.map_err(|source| Fault::Record {
                offset: i64::try_from(offset).unwrap_or(i64::MAX),
                source: source.into(),
            })?;
        }
        self.image = image;
        let publisher = Arc::clone(&self.publisher);
        let mut pending = publisher.pending.lock();
        pending.is_image_replaced = true;
        let last_timestamp = content.last_timestamp;
        self.position = ImagePosition { id, last_timestamp };
        #[cfg(any(test, feature = "sim"))]
        super::inspection::report(None, &self.image, id.end_offset);
        self.publish();
        Ok(())
    }

    /// Applies committed batches and publishes the resulting metadata image.
    pub(super) fn replay_batches(&mut self, batches: &[&[u8]]) -> Result<(), Fault> {
        let publisher = Arc::clone(&self.publisher);
        let mut pending = publisher.pending.lock();
        for bytes in batches {
            self.replay_batch(bytes, &mut pending.changes)?;
        }
        self.publish();
        Ok(())
    }

    fn replay_batch(&mut self, bytes: &[u8], changes: &mut Changes) -> Result<(), Fault> {
        let end = self.position.id.end_offset;
        let unreadable = |source: BadRecord| Fault::Record {
            offset: end,
            source: source.into(),
        };
        let batch = Batch::parse(bytes).map_err(|bad| unreadable(bad.into()))?;
        // Skip batches that the loaded snapshot already covers. This happens only with logs that
        // Barnabas did not write.
        if batch.header.next_offset() <= end {
            return Ok(());
        }
        self.position.last_timestamp = batch.header.max_timestamp;
        if !batch.header.is_control() {
            let records = Records::decompress(&batch, INFLATE_MAX).map_err(unreadable)?;
            for record in records.iter() {
                let record = record.map_err(unreadable)?;
                let offset = batch.header.base_offset + i64::from(record.offset_delta);
                self.replay_record(record.value.unwrap_or_default(), offset, changes)?;
            }
        }
        self.position.id = SnapshotId {
            end_offset: batch.header.next_offset(),
            epoch: batch.header.partition_leader_epoch,
        };
        #[cfg(any(test, feature = "sim"))]
        super::inspection::report(Some(&batch), &self.image, self.position.id.end_offset);
        Ok(())
    }

    fn replay_record(
        &mut self,
        value: &[u8],
        offset: i64,
        changes: &mut Changes,
    ) -> Result<(), Fault> {
        let unreadable = |source| Fault::Record { offset, source };
        let record = Record::decode(value).map_err(|bad| {
            let unsupported = self.explain_unknown_record(value, offset);
            unsupported.unwrap_or_else(|| unreadable(bad.into()))
        })?;
        if self.position.last_timestamp >= self.publisher.created_ms {
            self.publisher.counts.lock().count_change(&record);
        }
        // A downgrade prepares the return to an older release, which needs a snapshot without the
        // higher level (see `needs_snapshot`).
        if let Record::FeatureLevel(it) = &record
            && let before = self.image.features.feature_level(&it.name)
            && is_newer_than_kafka_4_1(&it.name, before)
        {
            self.needs_snapshot |= it.feature_level < before;
        }
        let omitted = self.take_omitted_bootstrap_records(&record);
        let mut records = omitted.iter().chain([&record]);
        let replayed = records.try_for_each(|it| self.image.replay_and_track(it, changes));
        replayed.map_err(|contradiction| unreadable(contradiction.into()))
    }

    /// Returns the bootstrap records if `next` is the first record of a log that lacks them. An
    /// earlier release of Barnabas treated them as committed and never appended them, so they must
    /// be applied here. Kafka can read such a log only from a later snapshot, so one is requested.
    fn take_omitted_bootstrap_records(&mut self, next: &Record) -> Vec<Record> {
        if matches!(next, Record::NoOp(_)) {
            return Vec::new();
        }
        let records = std::mem::take(&mut self.bootstrap_records);
        if matches!(next, Record::BeginTransaction(_)) || next.metadata_version().is_some() {
            return Vec::new();
        }
        self.needs_snapshot |= !records.is_empty();
        records
    }

    /// The fault for a record of a newer release, which names the level if that is the cause.
    fn explain_unknown_record(&self, value: &[u8], offset: i64) -> Option<Fault> {
        let unknown = RecordType::of(value).filter(|it| !it.is_known())?;
        let levels = check_levels(self.image.features.enabled_levels());
        Some(Fault::Unsupported {
            place: format!("the metadata log cannot be read from offset {offset} on"),
            cause: levels.err().unwrap_or(Unsupported::Record(unknown)),
        })
    }

    fn publish(&self) {
        self.publisher.published.send_replace(PublishedImage {
            image: Arc::new(self.image.clone()),
            end_offset: self.position.id.end_offset,
        });
    }

    /// The position of the metadata image in the log.
    pub(super) fn position(&self) -> ImagePosition {
        self.position
    }

    pub(super) fn into_image(self) -> MetadataImage {
        self.image
    }

    /// Whether a snapshot is needed at once, usually because a feature was downgraded from a level
    /// that Kafka 4.1 lacks. An older release refuses a log with such a level, even if a later
    /// record lowers it. But it starts from the newest snapshot, which has only the lower level.
    pub(super) fn needs_snapshot(&self) -> bool {
        self.needs_snapshot
    }

    /// Returns the image for a snapshot, or `None` during a metadata transaction, which a snapshot
    /// cannot contain.
    pub(super) fn image_for_snapshot(&mut self) -> Option<MetadataImage> {
        self.needs_snapshot &= self.image.in_transaction();
        (!self.image.in_transaction()).then(|| self.image.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::{TopicId, Uuid};
    use barnabas_metadata::bootstrap::{bootstrap_records, feature_records};
    use barnabas_metadata::image::configs::Resource;
    use barnabas_metadata::record::{
        ConfigRecord, FeatureLevelRecord, NoOpRecord, RemoveTopicRecord, TopicRecord,
    };
    use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
    use barnabas_protocol::records::build::BatchBuilder;

    /// Applies each record as if a batch with it were committed.
    fn apply_records<const N: usize>(loader: &mut MetadataLoader, records: [Record; N]) {
        let publisher = Arc::clone(&loader.publisher);
        for record in records {
            let mut pending = publisher.pending.lock();
            let changes = &mut pending.changes;
            let replayed = loader.image.replay_and_track(&record, changes);
            replayed.unwrap();
            loader.position.id.end_offset += 1;
            loader.publish();
        }
    }

    fn topic_id(n: u8) -> TopicId {
        TopicId(Uuid([n; 16]))
    }

    fn topic_record(name: &str, n: u8) -> Record {
        let name = name.into();
        let topic_id = topic_id(n);
        TopicRecord { name, topic_id }.into()
    }

    fn removal_record(n: u8) -> Record {
        let topic_id = topic_id(n);
        RemoveTopicRecord { topic_id }.into()
    }

    fn loader_with_updates() -> (MetadataLoader, ImageUpdates) {
        let publisher = ImagePublisher::new();
        let updates = publisher.updates();
        (MetadataLoader::new(publisher), updates)
    }

    fn replay(loader: &mut MetadataLoader, records: &[Record]) {
        for record in records {
            let value = record.encode(MetadataVersion::NEWEST);
            let changes = &mut Changes::default();
            loader.replay_record(&value, 0, changes).unwrap();
        }
    }

    /// A loader on a directory that Kafka 4.4 has formatted.
    fn formatted_loader() -> MetadataLoader {
        let mut loader = MetadataLoader::new(ImagePublisher::new());
        let content = SnapshotContent {
            records: feature_records(&MetadataVersion::NEWEST.default_levels()),
            ..SnapshotContent::default()
        };
        let id = SnapshotId::default();
        loader.load_snapshot(id, &content).unwrap();
        loader
    }

    #[test]
    fn the_records_of_the_first_snapshot_count_only_through_the_log() {
        let mut loader = formatted_loader();
        replay(&mut loader, &[NoOpRecord::default().into()]);
        assert_eq!(loader.image, MetadataImage::default());
        // The first leader was formatted with other levels.
        let first = bootstrap_records(feature_records(&[(METADATA_VERSION, 27)]), 1);
        replay(&mut loader, &first);
        replay(&mut loader, &[topic_record("t", 1)]);
        let levels = loader.image.features.enabled_levels();
        assert_eq!(Vec::from_iter(levels), [(METADATA_VERSION, 27)]);
        assert!(!loader.needs_snapshot());
    }

    #[test]
    fn a_log_without_bootstrap_records_continues_the_first_snapshot() {
        let mut loader = formatted_loader();
        replay(&mut loader, &[topic_record("t", 1)]);
        assert_eq!(loader.image.features.feature_level(METADATA_VERSION), 33);
        assert!(loader.needs_snapshot());
    }

    #[test]
    fn a_downgrade_from_a_level_that_kafka_4_1_lacks_needs_a_snapshot() {
        for (name, from, to, is_needed) in [
            (METADATA_VERSION, 29, 27, true),
            (METADATA_VERSION, 31, 30, true),
            (METADATA_VERSION, 29, 30, false),
            (METADATA_VERSION, 27, 26, false),
            ("streams.version", 1, 0, true),
            ("share.version", 2, 1, true),
            ("share.version", 1, 0, false),
        ] {
            let mut loader = MetadataLoader::new(ImagePublisher::new());
            let records = [from, to].map(|feature_level| {
                let name = name.to_owned();
                Record::from(FeatureLevelRecord {
                    name,
                    feature_level,
                })
            });
            replay(&mut loader, &records);
            assert_eq!(loader.needs_snapshot(), is_needed, "{name} {from} {to}");
        }
    }

    #[tokio::test]
    async fn changes_before_the_first_image_are_not_reported_later() {
        let (mut loader, mut updates) = loader_with_updates();
        let first = topic_record("t", 1);
        let second = topic_record("t", 2);
        apply_records(&mut loader, [first, removal_record(1), second]);
        let first = updates.skip_to(3).await.unwrap();
        assert_eq!(first.end_offset, 3);
        // On a busy node, another record is often committed before the receiver reads the next
        // update.
        apply_records(&mut loader, [NoOpRecord::default().into()]);
        let update = updates.next().await.unwrap();
        assert_eq!(update.published.end_offset, 4);
        assert!(update.changes.is_empty(), "{:?}", update.changes);
    }

    #[tokio::test]
    async fn a_topic_created_and_removed_between_two_images_is_not_reported() {
        let (mut loader, mut updates) = loader_with_updates();
        apply_records(&mut loader, [topic_record("t", 1)]);
        updates.skip_to(1).await.unwrap();
        apply_records(&mut loader, [removal_record(1), topic_record("t", 2)]);
        apply_records(&mut loader, [removal_record(2), topic_record("t", 3)]);
        let removed = updates.next().await.unwrap().changes.removed_topics;
        assert!(removed.into_keys().eq([topic_id(1)]));
    }

    #[tokio::test]
    async fn metadata_missing_from_a_snapshot_counts_as_removed() {
        let (mut loader, mut updates) = loader_with_updates();
        let option = |topic: &str| {
            let config = ConfigRecord {
                resource_type: 2,
                resource_name: topic.to_owned(),
                name: "retention.ms".to_owned(),
                value: Some("1".to_owned()),
            };
            Record::from(config)
        };
        apply_records(&mut loader, [topic_record("a", 1), topic_record("b", 2)]);
        apply_records(&mut loader, [option("b"), topic_record("c", 3)]);
        updates.skip_to(4).await.unwrap();
        let content = SnapshotContent {
            records: vec![topic_record("a", 4), topic_record("b", 2)],
            ..SnapshotContent::default()
        };
        let end_offset = 5;
        let epoch = 1;
        let id = SnapshotId { end_offset, epoch };
        loader.load_snapshot(id, &content).unwrap();
        let update = updates.next().await.unwrap();
        let removed = update.changes.removed_topics.into_keys();
        assert!(removed.eq([topic_id(1), topic_id(3)]));
        assert!(update.changes.configs.contains(&Resource::topic("b")));
    }

    /// A batch at offset 7 with a NoOpRecord and a record with this value.
    fn batch_with_value(value: &[u8]) -> Vec<u8> {
        let no_op = Record::from(NoOpRecord::default()).encode(MetadataVersion::NEWEST);
        let mut batch = BatchBuilder::new(7);
        batch.append(0, None, Some(&no_op), &[]);
        batch.append(0, None, Some(value), &[]);
        batch.build().unwrap()
    }

    #[test]
    fn a_record_of_a_newer_release_is_explained_by_the_level_that_has_brought_it() {
        // A value begins with the frame version, the record type and its version.
        let unknown = batch_with_value(&[1, 120, 0, 0]);
        let mut loader = MetadataLoader::new(ImagePublisher::new());
        let Err(Fault::Unsupported { place, cause }) = loader.replay_batches(&[&unknown]) else {
            panic!("the record is not reported as unsupported");
        };
        assert!(place.contains("from offset 8 on"), "{place}");
        assert!(matches!(cause, Unsupported::Record(_)), "{cause}");

        replay(&mut loader, &feature_records(&[("share.version", 99)]));
        let Err(Fault::Unsupported { cause, .. }) = loader.replay_batches(&[&unknown]) else {
            panic!("the record is not reported as unsupported");
        };
        let levels = vec![("share.version".to_owned(), 99)];
        assert_eq!(cause, Unsupported::Levels(levels));
    }

    #[test]
    fn a_malformed_record_is_reported_with_its_offset_and_nothing_is_published() {
        let value = topic_record("t", 1).encode(MetadataVersion::NEWEST);
        let batch = batch_with_value(&value[..5]);
        let publisher = ImagePublisher::new();
        let images = publisher.subscribe();
        let mut loader = MetadataLoader::new(publisher);
        let replayed = loader.replay_batches(&[&batch]);
        assert!(matches!(replayed, Err(Fault::Record { offset: 8, .. })));
        assert!(!images.has_changed().unwrap());
    }

    #[test]
    fn a_batch_that_the_snapshot_covers_is_skipped() {
        let batch = batch_with_value(&topic_record("t", 1).encode(MetadataVersion::NEWEST));
        for (end_offset, is_applied) in [(7, true), (9, false), (10, false)] {
            let mut loader = MetadataLoader::new(ImagePublisher::new());
            let id = SnapshotId {
                end_offset,
                epoch: 1,
            };
            let content = SnapshotContent::default();
            loader.load_snapshot(id, &content).unwrap();
            loader.replay_batches(&[&batch]).unwrap();
            assert_eq!(loader.image.topics.topic_id("t").is_some(), is_applied);
            assert_eq!(loader.position().id.end_offset, end_offset.max(9));
        }
    }
}
