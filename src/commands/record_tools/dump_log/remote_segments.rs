//! The records of `__remote_log_metadata` as the `toString` of Kafka's classes prints them.

use std::collections::BTreeMap;

use barnabas_metadata::remote_segments::{
    ListRecord, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord, TopicIdPartitionEntry,
};
use barnabas_protocol::codec::Malformed;

/// The names of the states, in the order of their numbers.
const SEGMENT_STATES: [&str; 4] = [
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];
const PARTITION_STATES: [&str; 3] = [
    "DELETE_PARTITION_MARKED",
    "DELETE_PARTITION_STARTED",
    "DELETE_PARTITION_FINISHED",
];

pub(super) fn describe(value: &[u8]) -> Result<String, Malformed> {
    Ok(match ListRecord::decode(value)? {
        ListRecord::Segment(it) => segment(&it)?,
        ListRecord::Update(it) => format!(
            "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, \
             eventTimestampMs={}, brokerId={}}}",
            segment_id(&it.remote_log_segment_id),
            custom_metadata(it.custom_metadata.as_deref()),
            state(&SEGMENT_STATES, it.remote_log_segment_state)?,
            it.event_timestamp_ms,
            it.broker_id,
        ),
        ListRecord::PartitionDelete(it) => format!(
            "RemotePartitionDeleteMetadata{{topicPartition={}, state={}, eventTimestampMs={}, \
             brokerId={}}}",
            partition(&it.topic_id_partition),
            state(&PARTITION_STATES, it.remote_partition_delete_state)?,
            it.event_timestamp_ms,
            it.broker_id,
        ),
    })
}

fn segment(record: &RemoteLogSegmentMetadataRecord) -> Result<String, Malformed> {
    let epochs = record.segment_leader_epochs.iter();
    let epochs = BTreeMap::from_iter(epochs.map(|it| (it.leader_epoch, it.offset)));
    let epochs = Vec::from_iter(epochs.iter().map(|(epoch, at)| format!("{epoch}={at}")));
    Ok(format!(
        "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, \
         brokerId={}, maxTimestampMs={}, eventTimestampMs={}, segmentLeaderEpochs={{{}}}, \
         segmentSizeInBytes={}, customMetadata={}, state={}, txnIdxEmpty={}}}",
        segment_id(&record.remote_log_segment_id),
        record.start_offset,
        record.end_offset,
        record.broker_id,
        record.max_timestamp_ms,
        record.event_timestamp_ms,
        epochs.join(", "),
        record.segment_size_in_bytes,
        custom_metadata(record.custom_metadata.as_deref()),
        state(&SEGMENT_STATES, record.remote_log_segment_state)?,
        record.txn_index_empty,
    ))
}

fn segment_id(entry: &RemoteLogSegmentIdEntry) -> String {
    let partition = partition(&entry.topic_id_partition);
    let id = entry.id;
    format!("RemoteLogSegmentId{{topicIdPartition={partition}, id={id}}}")
}

fn partition(entry: &TopicIdPartitionEntry) -> String {
    format!("{}:{}-{}", entry.id, entry.name, entry.partition)
}

fn custom_metadata(bytes: Option<&[u8]>) -> String {
    match bytes {
        Some(bytes) => format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len()),
        None => "Optional.empty".to_owned(),
    }
}

fn state(names: &[&'static str], number: i8) -> Result<&'static str, Malformed> {
    let name = usize::try_from(number).ok().and_then(|it| names.get(it));
    name.copied().ok_or(Malformed::Unknown)
}
