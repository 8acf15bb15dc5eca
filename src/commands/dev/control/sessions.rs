//! `/sessions/end` removes members from their group, as their session timeout would.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Method;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::json::Json;
use super::route::Route;
use crate::cluster::Cluster;
use crate::groups::Group;
use crate::pending::retry;
use barnabas_api_faults::positions::GroupMember;
use barnabas_coordinator::group::requests::EndSession;

/// The time for a new coordinator to be elected and to load its partition.
const TIME_MAX: Duration = Duration::from_secs(20);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::POST, "/sessions/end", end)]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Selection {
    group: String,
    member: Option<String>,
    client: Option<String>,
}

#[derive(Serialize)]
struct Ended {
    members: Vec<String>,
}

async fn end(
    State(cluster): State<Arc<Cluster>>,
    Json(selection): Json<Selection>,
) -> Result<Json<Ended>, ApiError> {
    let group = Arc::from(selection.group.as_str());
    let late = |it| ApiError::timeout("the sessions may go on", it);
    let described = retry(TIME_MAX, || Group::describe(&cluster, &group))
        .await
        .map_err(late)?;
    let all = || described.members.iter().map(|it| &it.0);
    let members = Vec::from_iter(
        all()
            .filter(|it| selection.fits(it))
            .map(|it| it.id.to_string()),
    );
    if members.is_empty() {
        let others =
            Vec::from_iter(all().map(|it| format!("{} of the client {}", it.id, it.client)));
        let state = &described.state;
        let others = others.join(", ");
        return Err(ApiError::not_found(format_args!(
            "the group has no such member: it is {state}, with the members [{others}]"
        )));
    }
    for member in &members {
        let request = EndSession {
            group: group.clone(),
            member: member.as_str().into(),
        };
        cluster.requests.positions.revoke(&group, member, &[]);
        retry(TIME_MAX, || cluster.send_to_group(&group, request.clone()))
            .await
            .map_err(late)?;
    }
    Ok(Json(Ended { members }))
}

impl Selection {
    fn fits(&self, member: &GroupMember) -> bool {
        self.member.as_deref().is_none_or(|it| it == &*member.id)
            && self
                .client
                .as_deref()
                .is_none_or(|it| it == &*member.client)
    }
}
