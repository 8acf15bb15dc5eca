//! The voters of the controller quorum.

use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::Failure;
use barnabas_admin::quorum::Quorum;

/// Returns the voters, and adds a warning unless all follow the leader.
pub(super) async fn describe(ctx: &Context, warnings: &mut Vec<String>) -> Value {
    let described = async { Ok::<_, Failure>(ctx.reader().await?.describe_quorum().await?) };
    match described.await {
        Ok(quorum) => voters(ctx, &quorum, warnings),
        Err(failure) => {
            warnings.push(format!(
                "The state of the controllers is unknown. {}",
                failure.message
            ));
            unknown_voters(ctx)
        }
    }
}

/// The voters without their states, for when the quorum cannot be described.
pub(super) fn unknown_voters(ctx: &Context) -> Value {
    let voters = ctx.node.quorum.voters().into_iter();
    voters
        .map(|(id, _)| json!({"id": id.0, "state": "unknown", "lag": null, "silentMs": null}))
        .collect()
}

fn voters(
    ctx: &Context,
    Quorum { leader, voters, .. }: &Quorum,
    warnings: &mut Vec<String>,
) -> Value {
    let limit_ms = i64::from(
        ctx.node
            .options
            .startup_config()
            .controller_quorum_fetch_timeout_ms,
    );
    // The leader reports the present time of its clock for itself.
    let age = |time: Option<i64>| Some((leader.last_fetch_ms? - time?).max(0));
    let is_recent = |time| age(time).is_some_and(|it| it <= limit_ms);
    let rows = voters.iter().map(|it| {
        let lag =
            (it.log_end_offset >= 0).then(|| (leader.log_end_offset - it.log_end_offset).max(0));
        let state = if it == leader {
            "leader"
        } else if !is_recent(it.last_fetch_ms) {
            "unreachable"
        } else if lag != Some(0) && !is_recent(it.last_caught_up_ms) {
            "behind"
        } else {
            "follower"
        };
        if !matches!(state, "leader" | "follower") {
            let id = it.id;
            let count = voters.len();
            warnings.push(format!(
                "Controller {id} is {state}. The cluster needs {} of its {count} controllers.",
                count / 2 + 1
            ));
        }
        json!({"id": it.id, "state": state, "lag": lag, "silentMs": age(it.last_fetch_ms)})
    });
    rows.collect()
}
