//! The records of the coordinators as JSON.

use std::sync::Arc;

use crate::kafka_json::Json;
use barnabas_coordinator::entry::StoredRecord as _;
use barnabas_coordinator::group::records::{GroupRecord, split_version};
use barnabas_coordinator::share_state::records::StateRecord;
use barnabas_coordinator::txn::records::Transaction;
use barnabas_protocol::codec::{self, Malformed};
use barnabas_protocol::subscription::PROTOCOL_TYPE;

/// The JSON of a key and of its value, if it has one; `None` for an unknown type of record.
pub type KeyAndValue = Result<Option<(String, Option<String>)>, Malformed>;

/// The number with which a key or a value begins.
pub fn version_of(bytes: Option<&[u8]>) -> i16 {
    split_version(bytes.unwrap_or_default()).map_or(0, |(version, _)| version)
}

/// With `decodes_members`, the subscriptions and assignments of consumers are JSON and not Base64.
pub fn group_record(key: &[u8], value: Option<&[u8]>, decodes_members: bool) -> KeyAndValue {
    let Some(record) = GroupRecord::decode(key, value)? else {
        return Ok(None);
    };
    let (key_fields, value_fields) = record.key_and_value();
    let mut key = Json::new(key_fields, 0).to_string();
    let mut has_consumers = false;
    if let GroupRecord::GroupMetadata(_, group) = &record {
        // The schema of classic groups has another name for the id than those of later groups.
        key = format!(r#"{{"group":{}}}"#, Json::new(record.group(), 0));
        has_consumers = group
            .as_ref()
            .is_some_and(|it| &*it.protocol_type == PROTOCOL_TYPE);
    }
    let value = value_fields.map(|fields| Json::new(fields, version_of(value)));
    let value = value.map(|json| {
        json.with_consumers(has_consumers && decodes_members)
            .to_string()
    });
    Ok(Some((key, value)))
}

/// Decodes a transaction with its partitions in the stored order, which a coordinator changes.
pub fn transaction_record(key: &[u8], value: Option<&[u8]>) -> KeyAndValue {
    let (0, id) = split_version(key)? else {
        return Ok(None);
    };
    let id: Arc<str> = codec::decode(id, 0, false)?;
    let json = |value: &[u8]| -> Result<String, Malformed> {
        let (version @ (0 | 1), fields) = split_version(value)? else {
            return Err(Malformed::Unknown);
        };
        let transaction: Transaction = codec::decode(fields, version, version == 1)?;
        Ok(Json::new(&transaction, version).to_string())
    };
    let key = format!(r#"{{"transactionalId":{}}}"#, Json::new(&id, 0));
    Ok(Some((key, value.map(json).transpose()?)))
}

pub fn share_state_record(key: &[u8], value: Option<&[u8]>) -> KeyAndValue {
    let (key, value) = match StateRecord::decode(key, value)? {
        Some(StateRecord::Snapshot(key, value)) => {
            (key, value.map(|it| Json::new(&it, 0).to_string()))
        }
        Some(StateRecord::Update(key, value)) => (key, Some(Json::new(&value, 0).to_string())),
        None => return Ok(None),
    };
    let group = Json::new(&key.group, 0);
    let topic_id = key.topic_id;
    let partition = key.partition;
    let key = format!(r#"{{"groupId":{group},"topicId":"{topic_id}","partition":{partition}}}"#);
    Ok(Some((key, value)))
}
