//! Loads a schema with all its references through the routes of a registry.

use std::collections::HashSet;

use futures_util::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use barnabas_schemas::framing::SchemaId;
use barnabas_schemas::json::Json;
use barnabas_schemas::limits::Budget;
use barnabas_schemas::schema::{Age, Format, Import, Schema};

const REFERENCES_MAX: usize = 1000;

/// `None` for what the registry does not have. An error means that the registry cannot be used.
pub type Found<T> = Result<Option<T>, String>;

/// Requests a path of a registry.
pub type Get<'a, 'b> = &'a (dyn Fn(String) -> BoxFuture<'b, Found<Json>> + Sync);

pub fn subject_path(subject: &str) -> String {
    format!(
        "/subjects/{}",
        utf8_percent_encode(subject, NON_ALPHANUMERIC)
    )
}

/// The inner error says why the schema cannot be used.
pub async fn look_up_schema(id: SchemaId, get: Get<'_, '_>) -> Found<Result<Schema, String>> {
    let kind = if matches!(id, SchemaId::Id(_)) {
        "ids"
    } else {
        "guids"
    };
    let Some(root) = get(format!("/schemas/{kind}/{id}")).await? else {
        return Ok(None);
    };
    with_references(root, get).await
}

/// Fetches all schemas that `root` refers to, directly or not, and parses it with them. `root` has
/// the JSON form of the registry's requests and responses.
pub async fn with_references(root: Json, get: Get<'_, '_>) -> Found<Result<Schema, String>> {
    // A depth-first walk, so that `done` has each schema after its references, and the root last.
    // Each entry of the stack has a name, a schema, and the number of its references already
    // visited.
    let mut open = vec![(String::new(), root, 0)];
    let mut done = Vec::new();
    let mut names = HashSet::new();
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
            let subject = subject_path(text("subject"));
            let version = reference
                .get("version")
                .and_then(Json::as_number)
                .unwrap_or(-1);
            let found = get(format!("{subject}/versions/{version}?deleted=true")).await?;
            open.extend(found.map(|json| (text("name").to_owned(), json, 0)));
        }
    }
    Ok(done
        .split_last()
        .map(|((_, root), imports)| parse(root, imports)))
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
    parsed.map_err(|why| why.to_string())
}
