//! Subjects, and the decoding of records. The registry applies the user's ACLs.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Buf;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::context::Context;
use crate::failure::{Answer, Failure};
use crate::values::Nothing;
use barnabas_api::console::Task;
use barnabas_base::NodeId;
use barnabas_os::clock;
use barnabas_record_text::lookup::{Found, look_up_schema};
use barnabas_schemas::framing::SchemaId;
use barnabas_schemas::json::Json;
use barnabas_schemas::schema::Schema;

/// The limits for all records of one call. Few bytes can decode to much text.
const DECODING_TIME: Duration = Duration::from_secs(2);
const DECODED_BYTES: usize = 4 << 20;
const SCHEMAS_MAX: usize = 50;

async fn find_registry(ctx: &Context) -> Result<NodeId, Failure> {
    let message = "No broker that responds serves a schema registry (schema.registry.address).";
    ctx.registry()
        .await
        .ok_or_else(|| Failure::invalid(message))
}

async fn get(ctx: &Context, registry: NodeId, target: String) -> Result<Option<String>, Failure> {
    let response = ctx.ask_for_bytes(registry, Task::Registry(target)).await;
    let mut response = response.map_err(|why| {
        Failure::unavailable(format!(
            "The schema registry of broker {registry} cannot be read: {why}. \
             If this lasts, check that broker and the leader of the topic with the schemas."
        ))
    })?;
    let status = response.try_get_u16().unwrap_or(500);
    let text = String::from_utf8_lossy(&response);
    match status {
        200 => Ok(Some(text.into_owned())),
        404 => Ok(None),
        status => {
            let error = Json::parse(&text).unwrap_or_default();
            let code = if status < 500 {
                "invalid"
            } else {
                "unavailable"
            };
            let message = error.text_at("message").unwrap_or_default();
            Err(Failure::new(
                code,
                format_args!("The schema registry refuses: {message}"),
            ))
        }
    }
}

async fn get_json(ctx: &Context, registry: NodeId, target: String) -> Answer {
    let text = get(ctx, registry, target).await?;
    let text = text
        .ok_or_else(|| Failure::new("not_found", "The subject or its version does not exist."))?;
    serde_json::from_str(&text).map_err(Failure::unavailable)
}

pub(super) async fn subjects(ctx: &Context, _: Nothing) -> Answer {
    let registry = find_registry(ctx).await?;
    Ok(json!({"subjects": get_json(ctx, registry, "/subjects".to_owned()).await?}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    name: String,
    version: Option<u32>,
}

pub(super) async fn subject(ctx: &Context, Subject { name, version }: Subject) -> Answer {
    let name = utf8_percent_encode(&name, NON_ALPHANUMERIC).to_string();
    let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
    let registry = find_registry(ctx).await?;
    let versions = get_json(ctx, registry, format!("/subjects/{name}/versions")).await?;
    let schema = get_json(
        ctx,
        registry,
        format!("/subjects/{name}/versions/{version}"),
    )
    .await?;
    let level = get_json(
        ctx,
        registry,
        format!("/config/{name}?defaultToGlobal=true"),
    )
    .await;
    Ok(json!({
        "versions": versions,
        "version": schema["version"],
        "id": schema["id"],
        "type": schema["schemaType"].as_str().unwrap_or("AVRO"),
        "schema": schema["schema"],
        "references": schema["references"].as_array().unwrap_or(&Vec::new()),
        "compatibility": level.unwrap_or(Value::Null)["compatibilityLevel"],
    }))
}

/// Decodes the records of one call. No schema is kept longer, since the next user may not read it.
pub(super) struct Decoder<'a> {
    ctx: &'a Context,
    /// Looked for at the first record that needs it.
    registry: OnceCell<Option<NodeId>>,
    schemas: HashMap<SchemaId, Result<Schema, String>>,
    deadline: Instant,
    decoded_bytes: usize,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(ctx: &'a Context) -> Self {
        Self {
            ctx,
            registry: OnceCell::new(),
            schemas: HashMap::new(),
            deadline: clock::now() + DECODING_TIME,
            decoded_bytes: 0,
        }
    }

    pub(super) async fn registry(&self) -> Option<NodeId> {
        *self.registry.get_or_init(|| self.ctx.registry()).await
    }

    /// Returns JSON, or a sentence that says why there is none.
    pub(super) async fn decode(&mut self, id: SchemaId, data: &[u8]) -> Result<String, String> {
        let is_new = !self.schemas.contains_key(&id);
        let has_room =
            self.decoded_bytes < DECODED_BYTES && !(is_new && self.schemas.len() == SCHEMAS_MAX);
        if !has_room || clock::now() >= self.deadline {
            return Err("The list has too much to decode. Open the record alone.".to_owned());
        }
        if is_new {
            let schema = self.load(id).await;
            self.schemas.insert(id, schema);
        }
        let decoded = self.schemas[&id]
            .as_ref()
            .map_err(String::clone)?
            .decode(data);
        let text = decoded.map_err(|why| format!("It does not fit the schema {id}: {why}."))?;
        self.decoded_bytes += text.len();
        Ok(text)
    }

    async fn load(&self, id: SchemaId) -> Result<Schema, String> {
        let (ctx, registry) = (self.ctx, self.registry().await);
        let registry = registry.ok_or("There is no schema registry.")?;
        let get = async |target| -> Found<Json> {
            let text = get(ctx, registry, target).await.map_err(|it| it.message)?;
            Ok(text.and_then(|it| Json::parse(&it).ok()))
        };
        let found = look_up_schema(id, &|target| Box::pin(get(target))).await?;
        let schema = found.ok_or_else(|| format!("The registry has no schema {id}."))?;
        schema.map_err(|why| format!("The schema {id} cannot be used: {why}."))
    }
}
