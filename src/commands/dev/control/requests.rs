//! `/requests` reads and clears the journal of requests.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{Method, Uri};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::error::ApiError;
use super::json::Json;
use super::nodes::broker_id;
use super::route::Route;
use crate::cluster::Cluster;
use barnabas_api_faults::journal::{Entry, Excerpt, Outcome};
use barnabas_api_faults::selection::Match;
use barnabas_api_faults::table::FaultId;

const DEFAULT_LIMIT: usize = 1000;

pub(super) fn routes() -> Vec<Route> {
    let query = Route {
        has_query: true,
        ..Route::new(Method::GET, "/requests", query)
    };
    vec![query, Route::new(Method::DELETE, "/requests", clear)]
}

#[derive(Debug, Default, PartialEq)]
struct Query {
    selection: Match,
    after: Option<u64>,
    limit: Option<usize>,
}

#[derive(Default, Serialize)]
struct Requests<'a> {
    count: usize,
    dropped: u64,
    last_sequence: u64,
    requests: Vec<Request<'a>>,
}

#[derive(Serialize)]
struct Request<'a> {
    sequence: u64,
    time_ms: i64,
    node: i32,
    client: &'a str,
    api: &'static str,
    version: i16,
    topics: BTreeMap<&'a str, BTreeSet<i32>>,
    groups: BTreeSet<&'a str>,
    transactional_ids: BTreeSet<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted: Option<usize>,
    outcome: Outcome,
    errors: Vec<&'static str>,
    fault: Option<FaultId>,
}

async fn query(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Result<Response, ApiError> {
    let query = parse_query(uri.query().unwrap_or_default()).map_err(ApiError::invalid)?;
    if let Some(node) = query.selection.node {
        broker_id(&cluster, node)?;
    }
    let after = query.after.unwrap_or(0);
    let limit = query.limit;
    let journal = &cluster.requests.journal;
    let found = journal.query(&query.selection, after, limit.unwrap_or(DEFAULT_LIMIT));
    let Excerpt {
        entries,
        count,
        dropped,
        last_sequence,
    } = found.map_err(ApiError::invalid)?;
    let requests = Requests {
        count,
        dropped,
        last_sequence,
        requests: entries.iter().map(describe).collect(),
    };
    Ok(Json(requests).into_response())
}

async fn clear(State(cluster): State<Arc<Cluster>>) -> Json<Requests<'static>> {
    Json(Requests {
        last_sequence: cluster.requests.journal.clear(),
        ..Requests::default()
    })
}

fn describe(entry: &Entry) -> Request<'_> {
    let request = &*entry.request;
    let parts = entry.request.parts.iter();
    let mut topics = BTreeMap::<_, BTreeSet<_>>::new();
    for part in parts.clone() {
        if let Some(topic) = part.topic.as_deref() {
            topics.entry(topic).or_default().extend(part.partition);
        }
    }
    Request {
        sequence: entry.sequence,
        time_ms: entry.time_ms,
        node: request.node.0,
        client: &request.client,
        api: request.api,
        version: request.version,
        topics,
        groups: parts.clone().filter_map(|it| it.group.as_deref()).collect(),
        transactional_ids: parts
            .filter_map(|it| it.transactional_id.as_deref())
            .collect(),
        omitted: Some(entry.omitted_parts).filter(|it| *it > 0),
        outcome: entry.outcome,
        errors: entry.errors.iter().map(|code| code.name()).collect(),
        fault: entry.fault,
    }
}

fn parse_query(text: &str) -> Result<Query, String> {
    let mut query = Query::default();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("the parameter {pair:?} has no value"))?;
        let selection = &mut query.selection;
        let set = match name {
            "api" => set(&mut selection.api, value),
            "node" => set(&mut selection.node, value),
            "topic" => set(&mut selection.topic, value),
            "partition" => set(&mut selection.partition, value),
            "group" => set(&mut selection.group, value),
            "transactional_id" => set(&mut selection.transactional_id, value),
            "client" => set(&mut selection.client, value),
            "after" => set(&mut query.after, value),
            "limit" => set(&mut query.limit, value),
            _ => Err(
                "is unknown; the parameters are api, node, topic, partition, group, \
                 transactional_id, client, after and limit",
            ),
        };
        set.map_err(|why| format!("the parameter {name:?} {why}"))?;
    }
    Ok(query)
}

/// Decodes and parses the value of a query parameter into `field`. The error completes the sentence
/// "the parameter X ...".
fn set<T: FromStr>(field: &mut Option<T>, value: &str) -> Result<(), &'static str> {
    let value = percent_decode(value).ok_or("is not percent-encoded UTF-8")?;
    let value = value.parse().map_err(|_| "is not a number in its range")?;
    field.replace(value).map_or(Ok(()), |_| Err("occurs twice"))
}

fn percent_decode(text: &str) -> Option<String> {
    let mut bytes = text.bytes();
    let mut decoded = Vec::new();
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        decoded.push(match byte {
            b'%' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            b'+' => b' ',
            _ => byte,
        });
    }
    String::from_utf8(decoded).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_percent_decoded() {
        let query = parse_query("client=a+b%26%C3%bc=&after=7&&partition=0").unwrap();
        assert_eq!(query.selection.client.as_deref(), Some("a b&ü="));
        assert_eq!((query.after, query.selection.partition), (Some(7), Some(0)));
        assert_eq!(parse_query(""), Ok(Query::default()));
    }

    #[test]
    fn a_wrong_parameter_is_named_with_the_cause() {
        let cases = [
            ("topics=a", r#""topics" is unknown"#),
            ("api", r#""api" has no value"#),
            ("api=a&api=b", r#""api" occurs twice"#),
            ("after=-1", r#""after" is not a number"#),
            ("limit=99999999999999999999", r#""limit" is not a number"#),
            ("group=%", "not percent-encoded"),
            ("group=%4", "not percent-encoded"),
            ("group=%+1", "not percent-encoded"),
            ("group=%ff", "not percent-encoded"),
        ];
        for (query, cause) in cases {
            let message = parse_query(query).unwrap_err();
            assert!(message.contains(cause), "{message}");
        }
    }
}
