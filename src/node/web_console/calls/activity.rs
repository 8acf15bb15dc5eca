//! The connected clients and the refused requests of all brokers. Each broker leaves out what the user
//! may not see.

use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::Answer;
use crate::values::Nothing;
use barnabas_api_dispatch::console::Task;

pub(super) async fn clients(ctx: &Context, _: Nothing) -> Answer {
    Ok(gather(ctx, &Task::Clients, "clients").await)
}

pub(super) async fn refusals(ctx: &Context, _: Nothing) -> Answer {
    let mut answer = gather(ctx, &Task::Refusals, "refusals").await;
    if let Some(rows) = answer["refusals"].as_array_mut() {
        rows.sort_by_key(|it| std::cmp::Reverse(it["at"].as_i64()));
    }
    Ok(answer)
}

/// Joins the lists that the answers of the brokers have under `key`.
async fn gather(ctx: &Context, question: &Task, key: &str) -> Value {
    let mut warnings = Vec::new();
    let mut rows = Vec::new();
    let mut omitted = 0_u64;
    let mut is_restricted = false;
    for mut answer in ctx.ask_all(question, &mut warnings).await {
        is_restricted |= answer["restricted"] == true;
        omitted = omitted.saturating_add(answer["omitted"].as_u64().unwrap_or(0));
        if let Some(Value::Array(listed)) = answer.get_mut(key) {
            rows.append(listed);
        }
    }
    if is_restricted {
        warnings
            .push("Those of other users need the permission Describe on the cluster.".to_owned());
    }
    let mut answer = json!({"warnings": warnings, "omitted": omitted});
    answer[key] = rows.into();
    answer
}
