//! The types through which a route reads its HTTP request and the registry state, and returns its
//! result.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;
use url::form_urlencoded;

use crate::error::{Error, Result};
use crate::subjects::record::Record;
use crate::subjects::state::{State, Version};
use barnabas_metadata::names::{SCHEMAS_TOPIC, validate_topic_name};
use barnabas_schemas::json::Json;
use barnabas_schemas::level::Level;
use barnabas_schemas::limits::Budget;
use barnabas_security::acl::Operation;
use barnabas_security::audit::Change;
use barnabas_security::authorizer::Denial;
use barnabas_security::subjects::SUBJECT_PREFIX;

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path with the query.
    pub target: String,
    pub body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    /// The message of a refusal; empty for any other response.
    pub fn error_message(&self) -> String {
        let body = Json::parse(&String::from_utf8_lossy(&self.body)).ok();
        let message = body.as_ref().and_then(|it| it.text_at("message"));
        message.unwrap_or_default().to_owned()
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self {
            status: error.status(),
            body: error.to_json().to_string().into(),
        }
    }
}

impl From<Done> for Response {
    fn from(done: Done) -> Self {
        Self {
            status: 200,
            body: done.body.into(),
        }
    }
}

pub(crate) type Decision = std::result::Result<(), Denial>;

/// The ACLs of the caller.
pub(crate) trait Permissions {
    fn on_topic(&self, operation: Operation, topic: &str) -> Decision;

    fn on_subject(&self, operation: Operation, subject: &str) -> Decision;

    fn has_topic(&self, topic: &str) -> bool;

    /// Logs an ACL decision on which the outcome of a request depends.
    fn log(&self, _operation: Operation, _topic: &str, _decision: Decision) {}
}

/// Everything besides the request itself that its execution depends on.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'a> {
    pub(crate) state: &'a State,
    pub(crate) permissions: &'a dyn Permissions,
    pub(crate) cluster_id: &'a str,
    /// The ids up to this one may have been given out before a restore.
    pub(crate) lost_ids_max: i32,
    pub(crate) default_level: Level,
}

/// The result of a successful request: its response body, and the records that must be committed
/// before that is sent.
#[derive(Debug, Default)]
pub(crate) struct Done {
    pub(crate) body: String,
    pub(crate) records: Vec<Record>,
    /// The line for the audit log.
    pub(crate) change: Option<Change>,
    /// The subject and the version through which the caller has got a single schema.
    pub(crate) shown: Option<(String, i32)>,
}

impl From<Json> for Done {
    fn from(body: Json) -> Self {
        Self::text(body.to_string())
    }
}

impl Done {
    pub(super) fn text(body: String) -> Self {
        Self {
            body,
            ..Self::default()
        }
    }

    /// Marks the response as one that returns this version, so that other brokers may cache it.
    pub(super) fn showing(self, (subject, version): (&str, &Version)) -> Self {
        Self {
            shown: Some((subject.to_owned(), version.number)),
            ..self
        }
    }

    /// The result of a request that writes `records`; `change` is its entry in the audit log.
    pub(super) fn changing(body: Json, records: Vec<Record>, change: Change) -> Self {
        Self {
            records,
            change: Some(change),
            ..body.into()
        }
    }
}

/// One request during its execution.
pub(super) struct Call<'a> {
    pub(super) state: &'a State,
    pub(super) lost_ids_max: i32,
    pub(super) default_level: Level,
    /// The limit on the work that this request may spend on parsing and printing schemas.
    pub(super) budget: Budget,
    pub(super) permissions: &'a dyn Permissions,
    /// The parameters by name. A list looks some of them up for each of its items, which must not
    /// get slower with a long query.
    query: BTreeMap<String, Vec<String>>,
    body: &'a [u8],
}

impl<'a> Call<'a> {
    pub(super) fn new(environment: Environment<'a>, query: &str, body: &'a [u8]) -> Self {
        let mut values = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in form_urlencoded::parse(query.as_bytes()).into_owned() {
            values.entry(name).or_default().push(value);
        }
        Self {
            state: environment.state,
            lost_ids_max: environment.lost_ids_max,
            default_level: environment.default_level,
            budget: Budget::new(),
            permissions: environment.permissions,
            query: values,
            body,
        }
    }

    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query
            .get(name)
            .into_iter()
            .flatten()
            .map(String::as_str)
    }

    pub(super) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).next().filter(|it| !it.is_empty())
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The part of a list that `offset` and `limit` select.
    pub(super) fn page<I: IntoIterator>(&self, items: I) -> Result<impl Iterator<Item = I::Item>> {
        let positive = |name| match self.parameter(name).unwrap_or("0").parse::<i64>() {
            Ok(number) => Ok(usize::try_from(number).ok().filter(|it| *it > 0)),
            Err(_) => Err(Error::no_integer(name)),
        };
        let rest = items.into_iter().skip(positive("offset")?.unwrap_or(0));
        Ok(rest.take(positive("limit")?.unwrap_or(usize::MAX)))
    }

    pub(super) fn body(&self) -> Result<Json> {
        let text =
            str::from_utf8(self.body).map_err(|_| Error::bad_request("The body is not UTF-8"))?;
        if text.trim().is_empty() {
            return Err(Error::no_body());
        }
        let json = Json::parse(text)
            .map_err(|why| Error::bad_request(format_args!("The body is invalid: {why}")))?;
        Some(json)
            .filter(|it| it.as_object().is_some())
            .ok_or_else(Error::no_body)
    }

    /// Whether the caller may describe the subject. Unlike `authorize`, this logs nothing.
    pub(super) fn sees(&self, subject: &str) -> bool {
        self.permissions
            .on_subject(Operation::Describe, subject)
            .is_ok()
    }

    /// Fails unless the caller may perform the operation on the subject, or on the whole registry
    /// for `None`. The decision is logged.
    pub(super) fn authorize(&self, operation: Operation, subject: Option<&str>) -> Result<()> {
        // A denial names the topic for which an administrator would add an ACL.
        let (decision, topic) = match subject {
            None => (
                self.permissions.on_topic(operation, SCHEMAS_TOPIC),
                SCHEMAS_TOPIC.into(),
            ),
            Some(subject) => {
                let own = || [SUBJECT_PREFIX, subject].concat().into();
                let topic = topic_of(subject).map_or_else(own, Cow::Borrowed);
                (self.permissions.on_subject(operation, subject), topic)
            }
        };
        self.permissions.log(operation, &topic, decision);
        let operation = operation.code();
        decision.map_err(|_| {
            Error::forbidden(format_args!(
                "User is denied operation {operation} on topic {topic}"
            ))
        })
    }
}

/// The topic whose keys or values a subject describes.
pub(crate) fn topic_of(subject: &str) -> Option<&str> {
    let topic = subject
        .strip_suffix("-value")
        .or_else(|| subject.strip_suffix("-key"));
    topic.filter(|it| validate_topic_name(it).is_ok())
}

/// An integer of a body. Some clients send it as a string.
pub(super) fn number_at<T: FromStr>(body: &Json, key: &str) -> Result<Option<T>> {
    let read = |it: &Json| it.as_number().or_else(|| it.as_str()?.parse().ok());
    let number = body
        .get(key)
        .map(|it| read(it).ok_or_else(|| Error::wrong_field(key, "an integer")));
    number.transpose()
}

/// A version in a path; `None` for the latest.
pub(super) fn parse_version(text: &str) -> Result<Option<i32>> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Error::invalid_version(text)),
    }
}

/// Removes the prefix `:.:` of the default context from a subject. Refuses other contexts, which
/// would need schema ids of their own.
pub(super) fn unqualified(subject: &str) -> Result<&str> {
    match subject.strip_prefix(":.:").unwrap_or(subject) {
        ":." => Ok(""),
        rest if rest.starts_with(":.") => Err(Error::invalid_subject(
            subject,
            "contexts are not supported",
        )),
        rest => Ok(rest),
    }
}
