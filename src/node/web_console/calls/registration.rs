//! Registers a schema in two calls: one shows the change and its verdict, and the other makes it.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::schemas::{ask, find_registry, get_schema};
use crate::context::Context;
use crate::failure::{Answer, Failure};
use barnabas_api_dispatch::console::Task;
use barnabas_base::NodeId;
use barnabas_record_text::lookup::{subject_path, with_references};
use barnabas_schemas::json::Json;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Draft {
    name: String,
    r#type: String,
    schema: String,
    #[serde(default)]
    references: Vec<Reference>,
    /// The latest version at the time of the check. The registration is refused if it has changed
    /// since.
    after: Option<i64>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Draft {
    fn path(&self) -> Result<String, Failure> {
        if self.name.is_empty() {
            return Err(Failure::invalid("The subject needs a name."));
        }
        Ok(subject_path(&self.name))
    }

    fn body(&self) -> String {
        json!({"schemaType": self.r#type, "schema": self.schema, "references": self.references})
            .to_string()
    }
}

/// Sends a request to the registry, and parses the response. Returns null for what the registry
/// does not have.
async fn call(ctx: &Context, registry: NodeId, request: Task) -> Answer {
    let text = ask(ctx, registry, request).await?;
    text.map_or(Ok(Value::Null), |it| {
        it.parse().map_err(Failure::unavailable)
    })
}

/// Previews a registration: the latest and the new text, and whether they are compatible.
pub(super) async fn check(ctx: &Context, draft: Draft) -> Answer {
    let registry = find_registry(ctx).await?;
    let path = draft.path()?;
    let post = |target| call(ctx, registry, Task::RegistryPost(target, draft.body()));
    let latest = call(
        ctx,
        registry,
        Task::Registry(format!("{path}/versions/latest")),
    )
    .await?;
    let existing = post(format!("{path}?exact=true")).await?;
    let verdict = post(format!("/compatibility{path}/versions?verbose=true")).await?;
    // The draft is printed in the layout that the registry stores, so that the page's diff shows
    // only real changes.
    let root = Json::parse(&draft.body()).map_err(Failure::invalid)?;
    let parsed = with_references(root, &|it| get_schema(ctx, registry, it)).await;
    let parsed = parsed.map_err(Failure::invalid)?.transpose();
    let parsed =
        parsed.map_err(|why| Failure::invalid(format_args!("The schema is invalid: {why}.")))?;
    let messages = verdict["messages"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    Ok(json!({
        "after": latest["version"],
        "old": latest["schema"],
        "new": parsed.as_ref().map_or(draft.schema.as_str(), |it| it.canonical()),
        "existing": existing["version"],
        "compatible": verdict["is_compatible"] == true,
        "problems": Vec::from_iter(messages.filter(|it| !it.starts_with("{oldSchema:"))),
    }))
}

pub(super) async fn register(ctx: &Context, draft: Draft) -> Answer {
    let registry = find_registry(ctx).await?;
    let path = draft.path()?;
    let latest = call(
        ctx,
        registry,
        Task::Registry(format!("{path}/versions/latest")),
    )
    .await?;
    if latest["version"].as_i64() != draft.after {
        return Err(Failure::changed("The subject has changed"));
    }
    match call(
        ctx,
        registry,
        Task::RegistryPost(format!("{path}/versions"), draft.body()),
    )
    .await
    {
        Ok(Value::Null) => Err(Failure::invalid("The registry cannot have such a subject.")),
        Ok(new) => Ok(json!({"id": new["id"], "version": new["version"]})),
        Err(mut failure) => {
            if failure.code == "unavailable" {
                failure.message += " The schema may have been registered.";
            }
            Err(failure)
        }
    }
}
