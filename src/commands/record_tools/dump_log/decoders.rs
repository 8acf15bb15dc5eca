//! The text that is printed for the key and the value of a record, and for a control record.

use std::borrow::Cow;
use std::fmt;

use super::batches::StoredRecord;
use super::failure::Failure;
use super::remote_segments;
use barnabas_metadata::record::Record;
use barnabas_protocol::codec::Malformed;
use barnabas_protocol::inspect::Content;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::text::decode_lossy;
use barnabas_record_text::internal::{
    KeyAndValue, group_record, share_state_record, transaction_record, version_of,
};
use barnabas_record_text::kafka_json::Json;

/// How the records of a topic are decoded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Decoder {
    Plain { key: Plain, value: Plain },
    Metadata,
    Offsets,
    Transactions,
    ShareState,
    RemoteSegments,
}

/// Kafka's decoder classes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Plain {
    Text,
    Integer,
    Long,
}

/// The key and the value of a record as text; `None` is not printed.
pub(super) struct Decoded<'a> {
    pub(super) key: Option<Cow<'a, str>>,
    pub(super) value: Option<Cow<'a, str>>,
}

/// A number that is displayed like java.util.OptionalLong.
pub(super) struct OptionalLong(pub(super) Option<i64>);

impl fmt::Display for OptionalLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(number) => write!(f, "OptionalLong[{number}]"),
            None => f.write_str("OptionalLong.empty"),
        }
    }
}

impl Decoder {
    /// Decodes a record. A damaged record of an internal topic gets a text that names the damage.
    pub(super) fn decode<'a>(self, record: &StoredRecord<'a>) -> Result<Decoded<'a>, Failure> {
        match self {
            Self::Plain { key, value } => Ok(Decoded {
                key: key.decode(record.key, record.offset)?,
                value: value.decode(record.value, record.offset)?,
            }),
            Self::Metadata => {
                let text = metadata_record(record.value.unwrap_or_default())
                    .unwrap_or_else(|why| format!("Error at {}, skipping. {why}", record.offset));
                Ok(Decoded {
                    key: None,
                    value: Some(text.into()),
                })
            }
            Self::RemoteSegments => {
                let text = remote_segments::describe(record.value.unwrap_or_default());
                let skipped = |why| format!("Error at offset {}, skipping. {why}", record.offset);
                Ok(Decoded {
                    key: None,
                    value: Some(text.unwrap_or_else(skipped).into()),
                })
            }
            Self::Offsets => {
                coordinator_record(record, |key, value| group_record(key, value, true))
            }
            Self::Transactions => coordinator_record(record, transaction_record),
            Self::ShareState => coordinator_record(record, share_state_record),
        }
    }
}

impl Plain {
    fn decode(self, bytes: Option<&[u8]>, offset: i64) -> Result<Option<Cow<'_, str>>, Failure> {
        let Some(bytes) = bytes else {
            return Ok(None);
        };
        let number = match self {
            Self::Text => return Ok(Some(decode_lossy(bytes))),
            Self::Integer => bytes.first_chunk().map(|it| i32::from_be_bytes(*it).into()),
            Self::Long => bytes.first_chunk().map(|it| i64::from_be_bytes(*it)),
        };
        let number: i64 = number.ok_or_else(|| {
            let message = format!("The record at offset {offset} is too short for its decoder");
            Failure::exception("java.nio.BufferUnderflowException", message)
        })?;
        Ok(Some(number.to_string().into()))
    }
}

/// Formats a record of `__cluster_metadata` as JSON, with its type's name in upper snake case.
fn metadata_record(value: &[u8]) -> Result<String, Malformed> {
    let (record, version) = Record::decode_with_version(value)?;
    let Content::Struct { name, .. } = record.body().content(version) else {
        return Err(Malformed::Unknown);
    };
    let mut kind = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !kind.is_empty() {
            kind.push('_');
        }
        kind.push(letter.to_ascii_uppercase());
    }
    let data = Json::new(record.body(), version);
    Ok(format!(
        r#"{{"type":"{kind}","version":{version},"data":{data}}}"#
    ))
}

/// Formats a record of a coordinator's internal topic, whose key begins with the record type.
/// `decode` converts the key and the value to JSON, or returns `None` for an unknown type.
fn coordinator_record<'a>(
    record: &StoredRecord<'a>,
    decode: fn(&[u8], Option<&[u8]>) -> KeyAndValue,
) -> Result<Decoded<'a>, Failure> {
    let offset = record.offset;
    let key = record.key.ok_or_else(|| {
        let message = format!(
            "Failed to decode message at offset {offset} using the specified decoder (message had \
             a missing key)"
        );
        Failure::exception("java.lang.RuntimeException", message)
    })?;
    let kind = version_of(Some(key));
    let (key, value) = match decode(key, record.value) {
        Ok(Some((key, value))) => {
            let version = version_of(record.value);
            let value = value.map_or(Cow::Borrowed("<DELETE>"), |data| {
                format!(r#"{{"version":"{version}","data":{data}}}"#).into()
            });
            (format!(r#"{{"type":"{kind}","data":{key}}}"#), Some(value))
        }
        Ok(None) => (
            format!("Unknown record type {kind} at offset {offset}, skipping."),
            None,
        ),
        Err(why) => (format!("Error at offset {offset}, skipping. {why}"), None),
    };
    let key = Some(key.into());
    Ok(Decoded { key, value })
}

pub(super) fn control_record(record: &StoredRecord<'_>) -> Result<String, Failure> {
    let key = record.key.unwrap_or_default();
    let value = record.value.unwrap_or_default();
    let control = ControlRecord::read(key, value).map_err(|why| {
        let offset = record.offset;
        Failure::corrupt(&format!(
            "The control record at offset {offset} cannot be read: {why}"
        ))
    })?;
    let version = version_of(record.value);
    Ok(match control {
        ControlRecord::EndTransaction {
            committed,
            coordinator_epoch,
        } => {
            let marker = if committed { "COMMIT" } else { "ABORT" };
            format!("endTxnMarker: {marker} coordinatorEpoch: {coordinator_epoch}")
        }
        ControlRecord::LeaderChange(change) => {
            format!("LeaderChange: {}", Json::new(&change, version))
        }
        ControlRecord::SnapshotHeader {
            last_contained_log_timestamp: timestamp,
        } => format!(
            r#"SnapshotHeader {{"version":{version},"lastContainedLogTimestamp":{timestamp}}}"#
        ),
        ControlRecord::SnapshotFooter => format!(r#"SnapshotFooter {{"version":{version}}}"#),
        ControlRecord::KraftVersion(level) => {
            format!(r#"KRaftVersion {{"version":{version},"kRaftVersion":{level}}}"#)
        }
        ControlRecord::Voters(voters) => {
            let voters = Json::new(&voters, version);
            format!(r#"KRaftVoters {{"version":{version},"voters":{voters}}}"#)
        }
        ControlRecord::Other(kind) => format!("controlType: UNKNOWN({kind})"),
    })
}
