//! The cells of the tables of the tool, and the messages of its failures.

use barnabas_command::exception::Exception;

/// Returns the function that words an error as the failure of an action.
pub(super) fn failed(action: &str) -> impl Fn(Exception) -> String {
    move |error| {
        let cause = error.message();
        format!("Failed to {action}: {cause}. Enable debug logging for additional detail.")
    }
}

/// A number, or `None` if it is negative.
pub(super) fn number_or_none(number: i64) -> String {
    match number {
        ..0 => "None".to_owned(),
        _ => number.to_string(),
    }
}
