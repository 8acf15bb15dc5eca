//! The arguments of calls, and integers and bytes in JSON.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_record_text::scalar::Scalar;

/// The arguments of a call that has none.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Nothing {}

pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|why| {
        // The reason can quote a long text of the request.
        Failure::invalid(format_args!(
            "The call is malformed: {:.300}.",
            why.to_string()
        ))
        .with_status(400)
    })
}

/// Refuses a name that is too long for the Kafka protocol, at which a broker would close the
/// connection.
pub(crate) fn check_length(text: &str) -> Result<(), Failure> {
    if text.len() > STRING_BYTES_MAX {
        return Err(Failure::invalid(format_args!(
            "A name has more than {STRING_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}

/// An offset or a timestamp. It is a string in JSON, because JavaScript rounds numbers above 2^53.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Exact(pub(crate) i64);

impl TryFrom<String> for Exact {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let number = text.parse().map(Self);
        number.map_err(|_| "an offset or a time must be a whole number of at most 64 bits")
    }
}

impl From<Exact> for String {
    fn from(number: Exact) -> Self {
        number.0.to_string()
    }
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Base64(pub(crate) Vec<u8>);

impl TryFrom<String> for Base64 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = BASE64_STANDARD.decode(text).map(Self);
        bytes.map_err(|_| "bytes must be in Base64")
    }
}

/// The type of a key or a value, such as `long`.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Type(pub(crate) Scalar);

impl TryFrom<String> for Type {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Scalar::by_name(&name)
            .map(Self)
            .ok_or_else(|| format!("a type must be one of {}", Scalar::names()))
    }
}

/// Serializes `object`, which must not be empty, with `rows` as an additional array called `name`.
/// The rows are written one by one, because as `Value`s they would together take ten times the
/// memory.
pub(crate) fn with_list(
    object: &serde_json::Value,
    name: &str,
    rows: impl Iterator<Item = serde_json::Value>,
) -> String {
    let mut text = object.to_string();
    text.pop();
    text += &format!(",\"{name}\":[");
    for (index, row) in rows.enumerate() {
        text.extend([if index == 0 { "" } else { "," }, &row.to_string()]);
    }
    text + "]}"
}
