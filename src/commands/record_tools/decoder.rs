//! Decodes keys and values that carry a schema id into JSON, with schemas from a registry. A `Side`
//! is either the key or the value of a record.

use std::io;

use barnabas_client::consumer::ReceivedRecord;
use barnabas_record_text::lookup::Found;
use barnabas_record_text::schemas::{Schemas, Side};
use barnabas_schemas::framing::SchemaId;
use barnabas_schemas::json::Json;
use barnabas_schemas::schema::Purpose;
use barnabas_tool_support::registry_client::RegistryClient;

/// The capacity of the schema cache.
const SCHEMAS_MAX: usize = 1000;

pub(super) struct Decoder {
    client: RegistryClient,
    schemas: Schemas,
}

/// Splits a key or a value into its schema id and its encoded data. Returns `None` if it is null or
/// has no schema id.
pub(super) fn framed(record: &ReceivedRecord, side: Side) -> Option<(SchemaId, Vec<u8>)> {
    let data = if side == Side::Key {
        &record.key
    } else {
        &record.value
    };
    side.split(
        record.headers.iter().map(|it| (&it.0[..], it.1.as_deref())),
        data.as_deref()?,
    )
}

impl Decoder {
    pub(super) fn new(client: RegistryClient) -> Self {
        Self {
            client,
            schemas: Schemas::new(SCHEMAS_MAX),
        }
    }

    /// Loads the schemas of a record. An error means that the registry cannot be used.
    pub(super) async fn load(
        &mut self,
        record: &ReceivedRecord,
        sides: &[Side],
    ) -> Result<(), String> {
        let ids = Vec::from_iter(
            sides
                .iter()
                .filter_map(|side| Some(framed(record, *side)?.0)),
        );
        self.schemas
            .load(&ids, &|target| {
                Box::pin(get(&self.client, target, "formatter-property"))
            })
            .await
    }

    pub(super) fn is_loaded(&self, record: &ReceivedRecord, sides: &[Side]) -> bool {
        sides
            .iter()
            .filter_map(|side| framed(record, *side))
            .all(|it| self.schemas.has_loaded(it.0))
    }

    /// Returns `None` for data without a schema.
    pub(super) fn json(&self, record: &ReceivedRecord, side: Side) -> Option<io::Result<String>> {
        let (id, data) = framed(record, side)?;
        let place = format_args!(
            "the {} at offset {} of {}-{}",
            side.name(),
            record.offset,
            record.topic,
            record.partition
        );
        let failure = |why| io::Error::other(format!("{place} cannot be decoded, because {why}"));
        Some(
            self.schemas
                .decode(id, &data, Purpose::Reading)
                .map(|it| it.text)
                .map_err(failure),
        )
    }
}

/// Fetches a schema from the registry's path `target`, or `None` if there is no such schema.
/// `option` is the tool's option for credentials, which the error suggests after a status 401.
pub(super) async fn get(client: &RegistryClient, target: String, option: &str) -> Found<Json> {
    let (status, text) = client.call("GET", target.clone(), String::new()).await?;
    let json = Json::parse(&text).unwrap_or_default();
    match (status, json.get("error_code").and_then(Json::as_number)) {
        (200, _) if json.text_at("schema").is_some() => Ok(Some(json)),
        // The registry's own "not found" has an error code from 40400 on. A 404 without one points
        // to a wrong URL.
        (404, Some(40400..)) => Ok(None),
        _ => {
            let message = format!("{:.300}", json.text_at("message").unwrap_or(&text));
            let hint = match status {
                401 => &format!("; log in with --{option} basic.auth.user.info=USER:PASSWORD"),
                404 => "; check the path in its URL",
                _ => "",
            };
            Err(format!(
                "the schema registry responds to {target} with the status {status}: {message:?}{hint}"
            ))
        }
    }
}
