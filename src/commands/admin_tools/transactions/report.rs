//! The cells of the tables of the tool, and the messages of its failures.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use serde_json::{Value, json};

use crate::json_output::non_negative;
use barnabas_admin::transactions::Producer;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;

/// Returns a function that formats an error as the failure of `action`.
pub(super) fn failed<E: Into<Exception>>(action: &str) -> impl Fn(E) -> String {
    move |error| {
        let error = error.into();
        let cause = error.message();
        if outcome::is_plain() {
            format!("cannot {action}: {cause}")
        } else {
            format!("Failed to {action}: {cause}. Enable debug logging for additional detail.")
        }
    }
}

pub(super) fn number_or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}

pub(super) fn producer_json(producer: &Producer) -> Value {
    json!({
        "producer_id": producer.id,
        "producer_epoch": producer.epoch,
        "coordinator_epoch": non_negative(producer.coordinator_epoch),
        "last_sequence": non_negative(producer.last_sequence),
        "last_timestamp_ms": non_negative(producer.last_timestamp),
        "transaction_start_offset": producer.transaction_start,
    })
}
