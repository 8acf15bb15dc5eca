//! `/wait` returns when a condition holds. It changes nothing, and runs beside all other calls.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::error::ApiError;
use super::json::Json;
use super::route::Route;
use crate::cluster::Cluster;
use crate::pending::{Pending, retry};
use crate::progress::{self, Consumed, HasRecords};
use barnabas_api_faults::table::FaultId;
use barnabas_http::ClientConnection;
use barnabas_os::clock;

const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIMEOUT_MS_MAX: u64 = 600_000;
/// The most waits at a time. Each repeats its check every few milliseconds.
const WAITS_MAX: usize = 32;

/// Has one permit for each wait that may run.
static WAITS: Semaphore = Semaphore::const_new(WAITS_MAX);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::POST, "/wait", wait)]
}

#[derive(Deserialize)]
struct Wait {
    timeout_ms: Option<u64>,
    /// Gets all other fields, and refuses unknown ones.
    #[serde(flatten)]
    condition: Condition,
}

/// What a test waits for: a group has committed all records of some topics, a group has finished
/// its rebalance, a topic has `count` readable records, or an injected fault has affected `count`
/// requests.
#[derive(Deserialize)]
#[serde(tag = "for", rename_all = "lowercase", deny_unknown_fields)]
enum Condition {
    Consumed {
        group: String,
        topics: BTreeSet<String>,
    },
    Stable {
        group: String,
        members: Option<usize>,
    },
    Records {
        topic: String,
        partition: Option<i32>,
        count: u64,
    },
    Hits {
        fault: FaultId,
        count: u64,
    },
}

#[derive(Serialize)]
struct Waited {
    waited_ms: u128,
}

async fn wait(
    State(cluster): State<Arc<Cluster>>,
    Extension(client): Extension<ClientConnection>,
    Json(Wait {
        timeout_ms,
        condition,
    }): Json<Wait>,
) -> Result<Json<Waited>, ApiError> {
    let timeout_ms = timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT);
    if timeout_ms > TIMEOUT_MS_MAX {
        return Err(ApiError::invalid(format_args!(
            "timeout_ms is at most {TIMEOUT_MS_MAX}"
        )));
    }
    condition.validate().map_err(ApiError::invalid)?;
    let Ok(_place) = WAITS.try_acquire() else {
        let message = format!("at most {WAITS_MAX} calls may wait at the same time");
        return Err(ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            "too_many_waits",
            message,
        ));
    };
    let started = clock::now();
    tokio::select! {
        biased;
        reached = condition.wait(&cluster, Duration::from_millis(timeout_ms)) => reached?,
        () = client.closed() => {
            return Err(ApiError::invalid("the client has closed its connection during a wait"));
        }
    }
    let waited_ms = (clock::now() - started).as_millis();
    Ok(Json(Waited { waited_ms }))
}

impl Condition {
    /// Refuses a condition that can never hold.
    fn validate(&self) -> Result<(), &'static str> {
        match self {
            Self::Consumed { topics, .. } if topics.is_empty() => Err("topics is empty"),
            Self::Records {
                partition: Some(..0),
                ..
            } => Err("partition is negative"),
            Self::Consumed { .. }
            | Self::Stable { .. }
            | Self::Records { .. }
            | Self::Hits { .. } => Ok(()),
        }
    }

    async fn wait(self, cluster: &Cluster, limit: Duration) -> Result<(), ApiError> {
        let group = self.group().map(str::to_owned);
        let reached = match self {
            Self::Consumed { group, topics } => {
                let consumed = Consumed::new(group.into(), topics);
                match retry(limit, || consumed.check(cluster, false)).await {
                    Ok(()) => Ok(()),
                    // One last check counts the whole lag for the error.
                    Err(_) => retry(Duration::ZERO, || consumed.check(cluster, true)).await,
                }
            }
            Self::Stable { group, members } => {
                let group = group.into();
                retry(limit, || progress::check_stable(cluster, &group, members)).await
            }
            Self::Records {
                topic,
                partition,
                count,
            } => {
                let records = HasRecords::new(topic, partition, count);
                retry(limit, || records.check(cluster)).await
            }
            Self::Hits { fault, count } => wait_for_hits(cluster, fault, count, limit).await?,
        };
        let Err(mut pending) = reached else {
            return Ok(());
        };
        if let Some(group) = group {
            pending.reason += &cluster.hint_on_missing_group(&group).await;
        }
        let waited = format!("the wait has ended after {} ms", limit.as_millis());
        Err(ApiError::timeout(&waited, pending))
    }

    fn group(&self) -> Option<&str> {
        match self {
            Self::Consumed { group, .. } | Self::Stable { group, .. } => Some(group),
            Self::Records { .. } | Self::Hits { .. } => None,
        }
    }
}

/// Fails at once if the rule does not exist, or is deleted before the hits.
async fn wait_for_hits(
    cluster: &Cluster,
    id: FaultId,
    count: u64,
    limit: Duration,
) -> Result<Result<(), Pending>, ApiError> {
    let missing = || ApiError::not_found(format_args!("there is no fault {id}"));
    let mut hits = cluster.requests.faults.watch_hits(id).ok_or_else(missing)?;
    let reached = async { hits.wait_for(|hits| *hits >= count).await.is_ok() };
    match clock::timeout(limit, reached).await {
        Ok(true) => Ok(Ok(())),
        Ok(false) => Err(missing()),
        Err(_) => {
            let hits = *hits.borrow();
            let reason = format!("the fault has {hits} of {count} hits");
            Ok(Err(Pending::new(reason).with("hits", hits)))
        }
    }
}
