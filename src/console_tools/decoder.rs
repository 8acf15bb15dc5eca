//! Turns keys and values with the id of a schema into JSON. Their schemas come from a registry.

use std::collections::{HashMap, HashSet};
use std::io;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use barnabas_command::registry_client::RegistryClient;
use barnabas_consumer::ReceivedRecord;
use barnabas_schemas::framing::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use barnabas_schemas::json::Json;
use barnabas_schemas::limits::Budget;
use barnabas_schemas::schema::{Age, Format, Import, Schema};

const SCHEMAS_MAX: usize = 1000;
const REFERENCES_MAX: usize = 1000;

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
                let schema = self.fetch(id).await?;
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

    async fn get(&self, target: String) -> Result<Option<Json>, String> {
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

    async fn fetch(&self, id: SchemaId) -> Result<Option<Result<Schema, String>>, String> {
        let kind = if matches!(id, SchemaId::Id(_)) {
            "ids"
        } else {
            "guids"
        };
        let Some(root) = self.get(format!("/schemas/{kind}/{id}")).await? else {
            return Ok(None);
        };
        // Each open schema has its name and the number of its references that were looked at.
        let (mut open, mut done, mut names) =
            (vec![(String::new(), root, 0)], Vec::new(), HashSet::new());
        while let Some((name, json, seen)) = open.pop() {
            let Some(reference) = json
                .get("references")
                .and_then(|it| it.as_array()?.get(seen))
                .cloned()
            else {
                done.push((name, json));
                continue;
            };
            open.push((name, json, seen + 1));
            let text = |key| reference.text_at(key).unwrap_or_default();
            if names.len() < REFERENCES_MAX && names.insert(text("name").to_owned()) {
                let subject = utf8_percent_encode(text("subject"), NON_ALPHANUMERIC);
                let version = reference
                    .get("version")
                    .and_then(Json::as_number)
                    .unwrap_or(-1);
                let found = self
                    .get(format!(
                        "/subjects/{subject}/versions/{version}?deleted=true"
                    ))
                    .await?;
                open.extend(found.map(|json| (text("name").to_owned(), json, 0)));
            }
        }
        Ok(done
            .split_last()
            .map(|((_, root), imports)| parse(root, imports)))
    }
}

fn parse(root: &Json, imports: &[(String, Json)]) -> Result<Schema, String> {
    fn text(json: &Json) -> &str {
        json.text_at("schema").unwrap_or_default()
    }
    let format = root
        .text_at("schemaType")
        .map_or(Some(Format::Avro), Format::parse);
    let imports: Vec<_> = imports
        .iter()
        .map(|(name, json)| Import {
            name,
            text: text(json),
        })
        .collect();
    let parsed = Schema::parse(
        format.ok_or("its type is unknown")?,
        text(root),
        &imports,
        Age::Stored,
        &Budget::new(),
    );
    parsed.map_err(|why| why.0)
}
