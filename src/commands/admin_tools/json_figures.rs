//! Figures in JSON. One that is unknown is `null`, and one that is only a lower bound is
//! `{"at_least": n}`, so that a script cannot take it for the whole.

use serde_json::{Value, json};

use barnabas_admin::sampling::figure::Figure;

pub(super) fn figure(figure: Figure) -> Value {
    match (figure.complete(), figure.value()) {
        (Some(value), _) => number(value),
        (None, Some(value)) => json!({ "at_least": number(value) }),
        (None, None) => Value::Null,
    }
}

/// Rounds to twelve significant digits, which hides floating-point errors. A whole number is
/// written without a decimal point.
pub(super) fn number(value: f64) -> Value {
    let rounded: f64 = format!("{value:.11e}").parse().unwrap_or(value);
    let whole = rounded.to_string().parse::<u64>();
    whole.map_or_else(|_| rounded.into(), Value::from)
}
