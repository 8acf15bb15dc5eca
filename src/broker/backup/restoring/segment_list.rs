//! The topic `__remote_log_metadata` of a restored cluster. The backup does not save its records,
//! so they are built from the remote segments that the *cut*, a snapshot of the cluster, names.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::catalog::Catalog;
use crate::cut::{Cut, PartitionKey};
use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::remote_segments::{
    DELETE_STARTED, ListRecord, Origin, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord,
    list_partition_of,
};
use barnabas_metadata::restores::Restore;
use barnabas_os::clock;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::parse_key;
use barnabas_tiered_storage::owner::{TOKEN_PARTITION, token_record};

/// Builds the content of `__remote_log_metadata`: the marker record by which the store
/// identifies its new owner, and the records of the remote segments. Times and ids come from
/// the cut, so all replicas build the same bytes.
pub(super) fn batches_of_list(
    cut: &Cut,
    image: &MetadataImage,
    restore: &Restore,
) -> BTreeMap<PartitionKey, Vec<Bytes>> {
    let Some(list) = image.topics.topic_by_name(REMOTE_LOG_METADATA_TOPIC) else {
        return BTreeMap::new();
    };
    let mut mark = token_record(list.id, list.id.0, NodeId(-1), "");
    if let ListRecord::Update(it) = &mut mark {
        it.event_timestamp_ms = cut.time_ms;
    }
    let mut records = vec![(TOKEN_PARTITION, mark)];
    let origin = Origin {
        store: cut.store_id,
        metadata_offset: restore.metadata_offset,
    };
    let used = cut
        .logs
        .iter()
        .flat_map(|it| &it.remote)
        .map(|it| (it, true));
    for (record, is_used) in used.chain(cut.unused_segments.iter().map(|it| (it, false))) {
        let name = &record.remote_log_segment_id.topic_id_partition;
        for mut record in RemoteSegment::from_record(record)
            .into_iter()
            .flat_map(|it| it.adoption(name, origin))
        {
            if !is_used && let ListRecord::Update(it) = &mut record {
                it.remote_log_segment_state = DELETE_STARTED;
            }
            records.push((list_partition_of(name.key(), list.partitions.len()), record));
        }
    }
    let mut all = BTreeMap::<_, Vec<Bytes>>::new();
    for (index, record) in records {
        let batches = all.entry((list.id, index)).or_default();
        let mut batch =
            BatchBuilder::new((batches.len() as u64).cast_signed()).leader_epoch(restore.epoch.0);
        batch.append(cut.time_ms, None, Some(&record.encode()), &[]);
        let built = batch.build();
        batches.push(
            built
                .expect("building a batch in memory never fails")
                .into(),
        );
    }
    all
}

/// The remote segments in the store that the cut does not name. Other cuts may need them, so the
/// restored cluster deletes them only when the cuts of its predecessor have expired.
pub(super) fn unused_segments(cut: &Cut, catalog: &Catalog) -> Vec<RemoteLogSegmentMetadataRecord> {
    let mut seen = BTreeSet::from_iter(
        cut.logs
            .iter()
            .flat_map(|it| &it.remote)
            .map(|it| it.remote_log_segment_id.id),
    );
    let unused = catalog
        .sizes
        .keys()
        .filter_map(|it| parse_key(it))
        .filter(|it| seen.insert(it.id));
    let records = unused.map(|it| RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: it.partition,
            id: it.id,
        },
        start_offset: it.start,
        end_offset: it.start,
        event_timestamp_ms: clock::wall_ms(),
        ..Default::default()
    });
    records.collect()
}
