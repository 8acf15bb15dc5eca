//! The errors of the REST API. Clients and their tests depend on the codes, and on the first words
//! of the messages.

use std::fmt::Display;

use barnabas_schemas::json::Json;
use barnabas_schemas::limits::shortened;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The HTTP status, or the status followed by two more digits, as in 40401.
    pub(crate) code: i32,
    pub(crate) message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Defines a constructor of `Error` for each entry `name(arguments) = code "message"`. The message
/// is a format string that can use the arguments.
macro_rules! errors {
    ($($visibility:vis $name:ident($($argument:ident),*) = $code:literal $text:literal;)*) => {
        impl Error {$(
            $visibility fn $name($($argument: impl Display),*) -> Self {
                Self { code: $code, message: format!($text) }
            }
        )*}
    };
}

errors! {
    pub bad_request(why) = 400 "{why}";
    pub unauthorized(why) = 401 "Unauthorized: {why}";
    pub forbidden(why) = 40301 "{why}";
    pub(crate) no_route() = 404 "HTTP 404 Not Found";
    pub(crate) no_context() = 404 "Contexts are not supported: remove /contexts/NAME from the URL";
    // The status with which JAX-RS, and so Confluent's registry, refuses a query parameter.
    pub(crate) no_integer(name) = 404 "The query parameter '{name}' must be an integer";
    pub(crate) wrong_method() = 405 "HTTP 405 Method Not Allowed";
    pub(crate) no_subject(subject) = 40401 "Subject '{subject}' not found.";
    pub(crate) no_version(version) = 40402 "Version {version} not found.";
    pub(crate) no_equal_schema() = 40403 "Schema not found";
    pub(crate) other_positions(version) = 40403
        "Schema not found. Version {version} differs only in the positions of the nested messages after a map; let the serializer register this form, or declare the messages before the map";
    pub(crate) no_schema(id) = 40403 "Schema {id} not found";
    pub(crate) subject_is_deleted(subject) = 40404
        "Subject '{subject}' was soft deleted. Set permanent=true to delete permanently";
    pub(crate) subject_is_live(subject) = 40405
        "Subject '{subject}' was not deleted first before being permanently deleted";
    pub(crate) version_is_deleted(subject, version) = 40406
        "Subject '{subject}' Version {version} was soft deleted. Set permanent=true to delete permanently";
    pub(crate) version_is_live(subject, version) = 40407
        "Subject '{subject}' Version {version} was not deleted first before being permanently deleted";
    pub(crate) no_config(subject) = 40408
        "Subject '{subject}' does not have subject-level compatibility configured";
    pub(crate) no_mode(subject) = 40409 "Subject '{subject}' does not have subject-level mode configured";
    pub(crate) incompatible(subject, details) = 409
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{details}]";
    pub(crate) no_body() = 422 "The request has no JSON object as its body";
    pub(crate) invalid_schema(why) = 42201 "Invalid schema: {why}";
    pub(crate) invalid_version(version) = 42202
        "The specified version '{version}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\"";
    pub(crate) invalid_level() = 42203
        "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive";
    pub(crate) invalid_policy() = 42203 "Invalid compatibility policy. Valid values are strict and lenient";
    pub(crate) invalid_mode() = 42204
        "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT";
    pub(crate) not_permitted(why) = 42205 "{why}";
    pub(crate) referenced(subject, version) = 42206
        "One or more references exist to the schema {{subject={subject},version={version}}}.";
    pub(crate) invalid_subject(subject, why) = 42208 "The specified subject '{subject}' is not valid: {why}";
    pub too_large(why) = 42209 "The schema is too large: {why}";
    pub(crate) too_many() = 42209 "The response is too large: ask for less with offset and limit";
    pub(crate) invalid_rule(name, why) = 42210 "Invalid rule '{name}': {why}";
    pub store(why) = 50001 "Error in the backend data store: {why}";
    pub(crate) timed_out(why) = 50002 "Operation timed out: {why}";
    pub(crate) forwarding(node) = 50003
        "Error while forwarding the request to the leader: broker {node} has not responded";
    pub(crate) no_leader() = 50004 "The topic _schemas has no leader";
}

impl Error {
    pub(crate) fn status(&self) -> u16 {
        let status = if self.code < 1000 {
            self.code
        } else {
            self.code / 100
        };
        status.try_into().unwrap_or(500)
    }

    pub(crate) fn to_json(&self) -> Json {
        Json::object([
            ("error_code", self.code.into()),
            ("message", self.message.as_str().into()),
        ])
    }

    pub(crate) fn wrong_field(name: &str, expected: &str) -> Self {
        Self::bad_request(format_args!(
            "The field {} must be {expected}",
            shortened(name)
        ))
    }
}
