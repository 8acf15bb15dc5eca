//! Reads and writes `_schemas` as another registry would.

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;

use protocol_tests::wire::{Connection, encode_batch, fetch, record};

pub(super) const TOPIC: &str = "_schemas";

pub(super) fn write(client: &mut Connection, records: &[(String, String)]) {
    let records = records.iter().zip(0..).map(|((key, value), at)| {
        let mut record = record(at, value.as_bytes());
        record.key = Some(Bytes::from(key.clone()));
        record
    });
    assert_eq!(
        client
            .try_produce_batch(TOPIC, encode_batch(&Vec::from_iter(records)))
            .0,
        0
    );
}

/// The key and the value of each record from an offset on.
pub(super) fn read(client: &mut Connection, offset: i64) -> Vec<String> {
    let mut bytes = client.call(12, &fetch(TOPIC, offset)).responses[0]
        .partitions
        .remove(0)
        .records
        .unwrap();
    let text = |it: Option<Bytes>| {
        it.map_or_else(
            || "null".to_owned(),
            |it| String::from_utf8(it.into()).unwrap(),
        )
    };
    let records = RecordBatchDecoder::decode_all(&mut bytes)
        .unwrap()
        .into_iter()
        .flat_map(|it| it.records);
    records
        .map(|it| format!("{} {}", text(it.key), text(it.value)))
        .collect()
}

pub(super) fn schema_record(
    subject: &str,
    version: usize,
    id: usize,
    schema: &str,
) -> (String, String) {
    let schema = serde_json::Value::from(schema);
    (
        format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#),
        format!(
            r#"{{"subject":"{subject}","version":{version},"id":{id},"schema":{schema},"deleted":false}}"#
        ),
    )
}
