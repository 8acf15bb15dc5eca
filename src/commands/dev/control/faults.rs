//! `/faults` adds, lists and deletes faults: rules that delay, throttle, fail or disconnect the
//! matching requests of clients.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Method;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::json::Json;
use super::nodes::broker_id;
use super::route::{Id, Route};
use crate::cluster::Cluster;
use barnabas_api_faults::rule::{Disconnect, Effects, Rule, RuleError};
use barnabas_api_faults::selection::Match;
use barnabas_api_faults::table::{FaultId, FaultStatus};
use barnabas_base::logging::info;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::dev::control::faults";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::POST, "/faults", add),
        Route::new(Method::GET, "/faults", list),
        Route::new(Method::DELETE, "/faults", delete_all),
        Route::new(Method::GET, "/faults/{id}", show),
        Route::new(Method::DELETE, "/faults/{id}", delete),
    ]
}

/// A fault as a test defines it: which requests it matches, and what it does to them.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RuleBody {
    #[serde(rename = "match")]
    selection: Match,
    #[serde(skip_serializing_if = "Option::is_none")]
    skip: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    throttle_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disconnect: Option<Disconnect>,
}

/// A fault in a response: its rule, and how many requests it has skipped and affected.
#[derive(Serialize)]
struct Fault {
    id: FaultId,
    #[serde(flatten)]
    rule: RuleBody,
    skipped: u64,
    hits: u64,
}

#[derive(Serialize)]
struct Faults {
    faults: Vec<Fault>,
}

async fn add(
    State(cluster): State<Arc<Cluster>>,
    Json(body): Json<RuleBody>,
) -> Result<Json<Fault>, ApiError> {
    if let Some(node) = body.selection.node {
        broker_id(&cluster, node)?;
    }
    let rule = Rule {
        selection: body.selection,
        skip: body.skip.unwrap_or(0),
        count: body.count,
        effects: Effects {
            delay_ms: body.delay_ms.unwrap_or(0),
            disconnect: body.disconnect,
            error: body.error.as_deref().map(error_code).transpose()?,
            throttle_ms: body.throttle_ms.unwrap_or(0),
        },
    };
    let added = cluster.requests.faults.add(rule).map_err(|error| {
        if matches!(error, RuleError::TooMany(_)) {
            ApiError::conflict("too_many_faults", error)
        } else {
            ApiError::invalid(error)
        }
    })?;
    let fault = describe(added);
    let rule = serde_json::to_string(&fault.rule).unwrap_or_default();
    info!(id = fault.id, rule, "a test adds a fault");
    Ok(Json(fault))
}

async fn list(State(cluster): State<Arc<Cluster>>) -> Json<Faults> {
    describe_all(cluster.requests.faults.list())
}

async fn delete_all(State(cluster): State<Arc<Cluster>>) -> Json<Faults> {
    describe_all(cluster.requests.faults.clear())
}

async fn show(
    State(cluster): State<Arc<Cluster>>,
    Id(id): Id<FaultId>,
) -> Result<Json<Fault>, ApiError> {
    let found = cluster.requests.faults.status(id);
    Ok(Json(describe(found.ok_or_else(|| no_fault(id))?)))
}

async fn delete(
    State(cluster): State<Arc<Cluster>>,
    Id(id): Id<FaultId>,
) -> Result<Json<Fault>, ApiError> {
    let deleted = cluster.requests.faults.delete(id);
    Ok(Json(describe(deleted.ok_or_else(|| no_fault(id))?)))
}

/// A line for each fault that is set.
pub(super) fn report_lines(cluster: &Cluster) -> Vec<String> {
    let line = |fault: Fault| {
        let rule = serde_json::to_string(&fault.rule).unwrap_or_default();
        format!("fault {}, hits {}: {rule}", fault.id, fault.hits)
    };
    let faults = cluster.requests.faults.list().into_iter();
    faults.map(describe).map(line).collect()
}

fn no_fault(id: FaultId) -> ApiError {
    ApiError::not_found(format_args!("there is no fault {id}"))
}

fn error_code(name: &str) -> Result<ErrorCode, ApiError> {
    ErrorCode::from_name(name).ok_or_else(|| {
        ApiError::invalid(format_args!(
            "{name:?} is not a Kafka error; use a name such as NOT_ENOUGH_REPLICAS"
        ))
    })
}

fn describe_all(faults: Vec<FaultStatus>) -> Json<Faults> {
    let faults = faults.into_iter().map(describe).collect();
    Json(Faults { faults })
}

fn describe(status: FaultStatus) -> Fault {
    let rule = &status.rule;
    let effects = status.rule.effects;
    Fault {
        id: status.id,
        rule: RuleBody {
            selection: rule.selection.clone(),
            skip: Some(rule.skip).filter(|it| *it > 0),
            count: rule.count,
            error: effects.error.map(|code| code.name().to_owned()),
            delay_ms: Some(effects.delay_ms).filter(|it| *it > 0),
            throttle_ms: Some(effects.throttle_ms).filter(|it| *it > 0),
            disconnect: effects.disconnect,
        },
        skipped: status.skipped,
        hits: status.hits,
    }
}
