//! `/clock` reads and advances the clock by which stored data expires.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Method;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::json::Json;
use super::route::Route;
use crate::cluster::Cluster;
use barnabas_base::logging::info;
use barnabas_os::clock_jumps;

const LOGGER: &str = "barnabas::dev::control::clock";

/// The most that the clock can advance between two resets: 50 years. A current timestamp stays
/// positive when it is moved back that far.
const TOTAL_MS_MAX: i64 = 50 * 365 * 24 * 3_600_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/clock", read),
        Route::new(Method::POST, "/clock", advance),
    ]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Advance {
    advance_ms: i64,
}

#[derive(Serialize)]
struct Clock {
    advanced_ms: i64,
}

async fn read() -> Json<Clock> {
    let advanced_ms = clock_jumps::total_ms();
    Json(Clock { advanced_ms })
}

async fn advance(
    State(cluster): State<Arc<Cluster>>,
    Json(Advance { advance_ms }): Json<Advance>,
) -> Result<Json<Clock>, ApiError> {
    if advance_ms < 0 {
        return Err(ApiError::invalid(
            "advance_ms is negative, but the clock moves only forward",
        ));
    }
    let advanced = cluster.change(move |cluster| async move {
        if advance_ms > TOTAL_MS_MAX - clock_jumps::total_ms() {
            let message = "the clock advances by at most 50 years between two resets";
            return Err(ApiError::invalid(message));
        }
        info!(advance_ms, "a test advances the clock");
        let jumped = cluster.advance_clock(advance_ms).await;
        jumped.map_err(|it| ApiError::timeout("the clock is unchanged", it))?;
        let incomplete = "the clock has advanced, but not all effects are complete; call again \
             with advance_ms 0";
        let expired = cluster.expire_all().await;
        expired.map_err(|it| ApiError::timeout(incomplete, it))?;
        Ok(read().await)
    });
    advanced.await
}
