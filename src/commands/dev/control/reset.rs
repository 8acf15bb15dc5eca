//! `/reset` replaces the cluster by one that has only the declared resources, or only empties it.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Method;
use serde::Deserialize;

use super::error::ApiError;
use super::json::Json;
use super::nodes::{self, Nodes};
use super::route::Route;
use crate::cluster::Cluster;
use crate::pending::retry;
use crate::test_settings::{Reset, parse_topic_name};
use barnabas_base::logging::info;

const LOGGER: &str = "barnabas::dev::control::reset";

const CLEAR_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::POST, "/reset", reset)]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResetBody {
    #[serde(default)]
    mode: Mode,
    #[serde(default)]
    keep_topics: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    /// Restarts the cluster with empty directories.
    #[default]
    All,
    /// Deletes only the records, and keeps clients connected.
    Records,
}

async fn reset(
    State(cluster): State<Arc<Cluster>>,
    Json(ResetBody { mode, keep_topics }): Json<ResetBody>,
) -> Result<Json<Nodes>, ApiError> {
    let reset = match mode {
        Mode::All if keep_topics.is_empty() => Reset::All,
        Mode::All => return Err(ApiError::invalid("keep_topics needs the mode records")),
        Mode::Records => Reset::Records,
    };
    for name in &keep_topics {
        parse_topic_name(name).map_err(ApiError::invalid)?;
    }
    let done = cluster.change(move |cluster| async move {
        reset_cluster(&cluster, reset, keep_topics).await?;
        Ok(nodes::describe(&cluster))
    });
    done.await
}

/// Deletes what `reset` names, and then creates the missing topics of the open leases. This must
/// run as a change of the cluster. `kept_topics` add to those of the settings.
pub(super) async fn reset_cluster(
    cluster: &Arc<Cluster>,
    reset: Reset,
    kept_topics: Vec<String>,
) -> Result<(), ApiError> {
    match reset {
        Reset::None => {}
        Reset::Records => {
            info!("resetting the records");
            let mut kept = cluster.leases.kept_topics();
            kept.extend(kept_topics);
            let _held = cluster.requests.resets.hold_fetches();
            cluster.requests.faults.clear();
            cluster.start_stopped_nodes().await?;
            let cleared = retry(CLEAR_TIME_MAX, || cluster.clear_records(&kept)).await;
            cleared.map_err(|it| ApiError::timeout("the reset must be repeated", it))?;
        }
        Reset::All => cluster.reset().await?,
    }
    let created = cluster.create_leased_topics().await;
    created.map_err(|it| ApiError::conflict("topic_refused", it.reason))
}
