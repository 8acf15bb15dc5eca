//! Subjects, and the decoding of records. The registry of the broker applies the user's ACLs.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{Answer, Failure};
use crate::values::Nothing;
use barnabas_consumer::{Found, look_up_schema};
use barnabas_os::clock;
use barnabas_registry::Request;
use barnabas_schemas::framing::SchemaId;
use barnabas_schemas::json::Json;
use barnabas_schemas::schema::Schema;

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(3);
/// The limits for all records of one call. Few bytes can decode to much text.
const DECODING_TIME: Duration = Duration::from_secs(2);
const DECODED_BYTES: usize = 4 << 20;
const SCHEMAS_MAX: usize = 50;

async fn get(ctx: &Context, target: String) -> Result<Option<String>, Failure> {
    if !ctx.has_registry() {
        return Err(Failure::invalid(
            "This broker serves no schema registry. Set its schema.registry.address.",
        ));
    }
    let request = Request {
        method: "GET".to_owned(),
        target,
        body: Default::default(),
    };
    let served = clock::timeout(
        REGISTRY_TIMEOUT,
        ctx.broker.registry.serve(&ctx.caller, &request),
    );
    let response = served
        .await
        .map_err(|_| Failure::unavailable("The schema registry does not respond."))?;
    let text = String::from_utf8_lossy(&response.body).into_owned();
    match response.status {
        200 => Ok(Some(text)),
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

async fn get_json(ctx: &Context, target: String) -> Answer {
    let text = get(ctx, target).await?;
    let text = text
        .ok_or_else(|| Failure::new("not_found", "The subject or its version does not exist."))?;
    serde_json::from_str(&text).map_err(Failure::unavailable)
}

pub(super) async fn subjects(ctx: &Context, _: Nothing) -> Answer {
    Ok(json!({"subjects": get_json(ctx, "/subjects".to_owned()).await?}))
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
    let versions = get_json(ctx, format!("/subjects/{name}/versions")).await?;
    let schema = get_json(ctx, format!("/subjects/{name}/versions/{version}")).await?;
    let level = get_json(ctx, format!("/config/{name}?defaultToGlobal=true")).await;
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
    pub(super) has_registry: bool,
    schemas: HashMap<SchemaId, Result<Schema, String>>,
    deadline: Instant,
    decoded_bytes: usize,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(ctx: &'a Context) -> Self {
        Self {
            ctx,
            has_registry: ctx.has_registry(),
            schemas: HashMap::new(),
            deadline: clock::now() + DECODING_TIME,
            decoded_bytes: 0,
        }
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
        let ctx = self.ctx;
        let get = async |target| -> Found<Json> {
            let text = get(ctx, target).await.map_err(|it| it.message)?;
            Ok(text.and_then(|it| Json::parse(&it).ok()))
        };
        let found = look_up_schema(id, &|target| Box::pin(get(target))).await?;
        let schema = found.ok_or_else(|| format!("The registry has no schema {id}."))?;
        schema.map_err(|why| format!("The schema {id} cannot be used: {why}."))
    }
}
