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
use barnabas_base::logging::info;

const LOGGER: &str = "barnabas::dev::control::reset";

const CLEAR_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::POST, "/reset", reset)]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    #[serde(default)]
    mode: Mode,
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
    Json(Reset { mode }): Json<Reset>,
) -> Result<Json<Nodes>, ApiError> {
    let done = cluster.change(move |cluster| async move {
        match mode {
            Mode::All => cluster.reset().await?,
            Mode::Records => {
                info!("resetting the records");
                let _held = cluster.requests.resets.hold_fetches();
                cluster.requests.faults.clear();
                cluster.start_stopped_nodes().await?;
                let cleared = retry(CLEAR_TIME_MAX, || cluster.clear_records()).await;
                cleared.map_err(|it| ApiError::timeout("the reset must be repeated", it))?;
            }
        }
        Ok(nodes::describe(&cluster))
    });
    done.await
}
