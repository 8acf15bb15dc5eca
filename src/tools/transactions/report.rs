//! The cells of the tables of the tool, and the messages of its failures.

use barnabas_command::exception::Exception;

/// Returns the function that words an error as the failure of an action.
pub(super) fn failed<E: Into<Exception>>(action: &str) -> impl Fn(E) -> String {
    move |error| {
        let error = error.into();
        let cause = error.message();
        format!("Failed to {action}: {cause}. Enable debug logging for additional detail.")
    }
}

pub(super) fn number_or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}
