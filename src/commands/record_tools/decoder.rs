//! Turns keys and values with the id of a schema into JSON. Their schemas come from a registry.

use std::collections::HashMap;
use std::io;

use barnabas_client::consumer::ReceivedRecord;
use barnabas_record_text::lookup::{Found, look_up_schema};
use barnabas_schemas::framing::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use barnabas_schemas::json::Json;
use barnabas_schemas::schema::Schema;
use barnabas_tool_support::registry_client::RegistryClient;

const SCHEMAS_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Key,
    Value,
}

pub(super) struct Decoder {
    client: RegistryClient,
    /// `None` for an id that the registry does not have.
    schemas: HashMap<SchemaId, Option<Result<Schema, String>>>,
}

fn framed(record: &ReceivedRecord, side: Side) -> Option<(SchemaId, Vec<u8>)> {
    let (name, data) = match side {
        Side::Key => (KEY_HEADER, &record.key),
        Side::Value => (VALUE_HEADER, &record.value),
    };
    let header = record.headers.iter().rfind(|it| it.0 == name.as_bytes());
    framing::split(header.and_then(|it| it.1.as_deref()), data.as_deref()?)
}

impl Decoder {
    pub(super) fn new(client: RegistryClient) -> Self {
        Self {
            client,
            schemas: HashMap::new(),
        }
    }

    /// Loads the schemas of a record. An error means that the registry cannot be used.
    pub(super) async fn load(
        &mut self,
        record: &ReceivedRecord,
        sides: &[Side],
    ) -> Result<(), String> {
        if self.schemas.len() > SCHEMAS_MAX {
            self.schemas.clear();
        }
        for (id, _) in sides.iter().filter_map(|side| framed(record, *side)) {
            if !self.schemas.contains_key(&id) {
                let schema = look_up_schema(id, &|target| Box::pin(self.get(target))).await?;
                self.schemas.insert(id, schema);
            }
        }
        Ok(())
    }

    pub(super) fn is_loaded(&self, record: &ReceivedRecord, sides: &[Side]) -> bool {
        sides
            .iter()
            .filter_map(|side| framed(record, *side))
            .all(|it| self.schemas.contains_key(&it.0))
    }

    /// Returns `None` for data without a schema.
    pub(super) fn json(&self, record: &ReceivedRecord, side: Side) -> Option<io::Result<String>> {
        let (id, data) = framed(record, side)?;
        let decoded = match self.schemas.get(&id)? {
            Some(Ok(schema)) => schema
                .decode(&data)
                .map_err(|why| format!("it does not fit the schema {id}: {why}")),
            Some(Err(why)) => Err(format!("the schema {id} cannot be used: {why}")),
            None => Err(format!("the registry has no schema {id}")),
        };
        let what = if side == Side::Key { "key" } else { "value" };
        let place = format_args!(
            "the {what} at offset {} of {}-{}",
            record.offset, record.topic, record.partition
        );
        Some(
            decoded.map_err(|why| {
                io::Error::other(format!("{place} cannot be decoded, because {why}"))
            }),
        )
    }

    async fn get(&self, target: String) -> Found<Json> {
        let (status, text) = self
            .client
            .call("GET", target.clone(), String::new())
            .await?;
        let json = Json::parse(&text).unwrap_or_default();
        match (status, json.get("error_code").and_then(Json::as_number)) {
            (200, _) if json.text_at("schema").is_some() => Ok(Some(json)),
            (404, Some(40400..)) => Ok(None),
            _ => {
                let message = format!("{:.300}", json.text_at("message").unwrap_or(&text));
                let hint = match status {
                    401 => "; log in with --formatter-property basic.auth.user.info=USER:PASSWORD",
                    404 => "; check the path in its URL",
                    _ => "",
                };
                Err(format!(
                    "the schema registry responds to {target} with the status {status}: {message:?}{hint}"
                ))
            }
        }
    }
}
