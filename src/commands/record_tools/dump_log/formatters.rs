//! Kafka's formatters for the records of internal topics, for the console consumer.

use barnabas_coordinator::txn::records::TxnState;
use barnabas_protocol::codec::Malformed;
use barnabas_record_text::internal::{
    group_record, share_state_record, transaction_record, version_of,
};

#[derive(Clone, Copy, Debug)]
pub enum InternalFormatter {
    /// The records of `__consumer_offsets` that have one of these types.
    Groups(&'static [i16]),
    Transactions,
    ShareState,
}

impl InternalFormatter {
    /// `class` is the name of Kafka's class without its package.
    pub fn by_class(class: &str) -> Option<Self> {
        Some(match class {
            // The record types are 0 and 1 for offset commits, 2 for the metadata of a classic
            // group, and 10 to 15 for share groups.
            "OffsetsMessageFormatter" => Self::Groups(&[0, 1]),
            "GroupMetadataMessageFormatter" => Self::Groups(&[2]),
            "ShareGroupMessageFormatter" => Self::Groups(&[10, 11, 12, 13, 14, 15]),
            "TransactionLogMessageFormatter" => Self::Transactions,
            "ShareGroupStateMessageFormatter" => Self::ShareState,
            _ => return None,
        })
    }

    /// Returns `None` for a record that the formatter leaves out.
    pub fn json(
        self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Option<String>, Malformed> {
        let kind = version_of(key);
        let version = version_of(value);
        let decoded = match (self, key) {
            (Self::Groups(kinds), Some(key)) if kinds.contains(&kind) => {
                group_record(key, value, false)?
            }
            (Self::Transactions, Some(key)) => transaction_record(key, value)?
                .map(|(key, value)| (key, value.map(with_state_name))),
            (Self::ShareState, Some(key)) => share_state_record(key, value)?,
            (Self::Groups(_), _) | (_, None) => None,
        };
        Ok(decoded.map(|(key, value)| {
            let value = value.map(|data| format!(r#"{{"version":{version},"data":{data}}}"#));
            let value = value.as_deref().unwrap_or("null");
            format!(r#"{{"key":{{"type":{kind},"data":{key}}},"value":{value}}}"#)
        }))
    }
}

/// Replaces the number of a transaction's state by its name, as the formatter of Kafka 4.4 prints
/// it. Kafka's `dump-log` prints the number.
fn with_state_name(json: String) -> String {
    TxnState::NAMES
        .iter()
        .enumerate()
        .fold(json, |json, (number, name)| {
            json.replacen(
                &format!(r#""transactionStatus":{number},"#),
                &format!(r#""transactionStatus":"{name}","#),
                1,
            )
        })
}
