//! `/leases` gives a test its turn, and attaches a test package to the cluster. `/addresses` only
//! describes the cluster.
//!
//! The response to a lease stays open for as long as the lease. A test that is killed thereby ends
//! its lease, and holds up no other.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use clap::Parser;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::error::ApiError;
use super::json::Json;
use super::reset::reset_cluster;
use super::route::{Id, Route};
use crate::cluster::Cluster;
use crate::leases::{Lease, LeaseId, Preparation, SecondCluster, Turn, Use};
use crate::printed::{address_lines, warning_lines};
use crate::probe::probe_lines;
use crate::test_settings::TestSettings;
use barnabas_http::ClientConnection;
use barnabas_os::clock;
use barnabas_settings::parse_override;

/// The most leases, including those that wait for their turn.
pub(super) const LEASES_MAX: usize = 256;
/// How long a test waits for its turn while no other test ends. One that asks for a second turn
/// would otherwise wait for ever.
const TURN_WAIT: Duration = Duration::from_secs(600);

static PLACES: Semaphore = Semaphore::const_new(LEASES_MAX);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/addresses", addresses),
        Route::new(Method::POST, "/leases", take),
        Route::new(Method::DELETE, "/leases/{id}", release),
    ]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LeaseBody {
    #[serde(default)]
    start: bool,
    #[serde(default)]
    test: bool,
    #[serde(default)]
    takes_turns: bool,
    process: Option<String>,
    within: Option<LeaseId>,
    #[serde(default)]
    arguments: Vec<String>,
}

/// The flags with which a package would have started its cluster.
#[derive(Parser)]
#[command(
    no_binary_name = true,
    disable_help_flag = true,
    args_override_self = true
)]
struct Arguments {
    #[command(flatten)]
    settings: TestSettings,
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

async fn addresses(State(cluster): State<Arc<Cluster>>) -> String {
    address_lines(&cluster, None)
}

async fn take(
    State(cluster): State<Arc<Cluster>>,
    Extension(client): Extension<ClientConnection>,
    Json(body): Json<LeaseBody>,
) -> Result<Response, ApiError> {
    let arguments = parse_arguments(&body.arguments)?;
    check_request(&cluster, &body, &arguments)?;
    let Ok(place) = PLACES.try_acquire() else {
        let message = format!("at most {LEASES_MAX} leases may be open: close unused clusters");
        let status = StatusCode::TOO_MANY_REQUESTS;
        return Err(ApiError::new(status, "too_many_leases", message));
    };
    let new = Use {
        is_start: body.start,
        is_test: body.test,
        takes_turns: body.takes_turns,
        process: body.process,
        within: body.within,
        settings: arguments.settings.clone(),
    };
    let turn = wait_for_turn(&cluster, &new, &client).await?;
    let (lease, warning) = cluster.change(|cluster| open(cluster, new, turn)).await?;

    let mut lines = String::new();
    if body.start {
        let mut warnings = cluster.setting_warnings(&arguments.settings, &arguments.overrides);
        warnings.extend(warning.map(str::to_owned));
        lines += &warning_lines(&warnings);
        lines += &probe_lines(&cluster);
    }
    lines += &address_lines(&cluster, None);
    lines += &format!("LEASE={}\n", lease.id);
    let parts = stream::iter([lines]).chain(stream::once(hold(lease, client, place)));
    let body = Body::from_stream(parts.map(Ok::<_, Infallible>));
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], body).into_response())
}

async fn release(
    State(cluster): State<Arc<Cluster>>,
    Id(id): Id<LeaseId>,
) -> Result<Json<Value>, ApiError> {
    if cluster.leases.end(id) {
        Ok(Json(json!({"id": id})))
    } else {
        Err(ApiError::not_found(format_args!("there is no lease {id}")))
    }
}

fn parse_arguments(words: &[String]) -> Result<Arguments, ApiError> {
    Arguments::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        let first_paragraph = text.split("\n\n").next().unwrap_or_default();
        ApiError::invalid(first_paragraph.trim_start_matches("error: "))
    })
}

/// Refuses a test whose settings the cluster does not have, or no longer has.
fn check_request(cluster: &Cluster, body: &LeaseBody, wanted: &Arguments) -> Result<(), ApiError> {
    if !body.start && !body.test {
        return Err(ApiError::invalid("start or test must be true"));
    }
    if body.within.is_some_and(|id| !cluster.leases.is_open(id)) {
        let message = "the test is no longer attached: its object was closed, or the cluster has \
                       restarted";
        return Err(ApiError::conflict("lease_ended", message));
    }
    let missing = cluster.missing_flags(&wanted.settings, &wanted.overrides);
    if !missing.is_empty() {
        let flags = missing.join(" ");
        let message = format!(
            "the test asks for other settings than the attached cluster has: start `barnabas dev` \
             with {flags}"
        );
        return Err(ApiError::conflict("other_settings", message));
    }
    Ok(())
}

async fn wait_for_turn(
    cluster: &Cluster,
    new: &Use,
    client: &ClientConnection,
) -> Result<Option<Turn>, ApiError> {
    tokio::select! {
        biased;
        turn = cluster.leases.wait_for_turn(new) => Ok(turn),
        () = client.closed() => {
            Err(ApiError::invalid("a test has closed its connection before its turn"))
        }
        () = standstill(cluster) => {
            let seconds = TURN_WAIT.as_secs();
            let message = format!(
                "another test has had its turn for over {seconds} s; a test cannot have two turns, \
                 or two attached clusters"
            );
            Err(ApiError::conflict("timeout", message))
        }
    }
}

/// Returns once no test has ended for [`TURN_WAIT`].
async fn standstill(cluster: &Cluster) {
    loop {
        let ended_before = cluster.leases.ended_tests();
        clock::sleep(TURN_WAIT).await;
        if cluster.leases.ended_tests() == ended_before {
            return;
        }
    }
}

/// Opens a lease, prepares the cluster for it, and returns it with any warning. This must run as a
/// change of the cluster, so that no other lease begins during the reset.
async fn open(
    cluster: Arc<Cluster>,
    new: Use,
    turn: Option<Turn>,
) -> Result<(Lease, Option<&'static str>), ApiError> {
    let (lease, Preparation { reset, warning }) = cluster.leases.open(new, turn)?;
    reset_cluster(&cluster, reset, Vec::new()).await?;
    cluster.leases.note_reset(reset);
    Ok((lease, warning))
}

impl From<SecondCluster> for ApiError {
    fn from(_: SecondCluster) -> Self {
        let message = "this process already uses the attached cluster through another object, and \
                       a second one would be the same cluster: close the first, share it, or run \
                       tests that need two clusters without BARNABAS_CONTROL_URL";
        Self::conflict("second_cluster", message)
    }
}

/// Returns the empty rest of the response when the lease has ended.
async fn hold(
    mut lease: Lease,
    client: ClientConnection,
    _place: SemaphorePermit<'static>,
) -> String {
    tokio::select! {
        biased;
        () = lease.ended() => {}
        () = client.closed() => {}
    }
    String::new()
}
