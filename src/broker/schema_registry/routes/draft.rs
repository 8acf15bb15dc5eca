//! Reads and parses a draft: the schema in the body of a request, before it is registered or looked
//! up.

use super::annotations;
use super::call::{Call, number_at, unqualified};
use super::matching::{Forms, Match, Wanted};
use super::settings::Config;
use super::stored;
use crate::error::{Error, Result};
use crate::subjects::annotations::Annotations;
use crate::subjects::content::{ANNOTATION_KEYS, Content, Printed, Reference};
use barnabas_schemas::json::Json;
use barnabas_schemas::limits::{Budget, Invalid, shortened};
use barnabas_schemas::schema::{Age, Format, Schema};
use barnabas_security::acl::Operation;

/// The hint that is added to an error that only the stricter rules for new schemas cause.
const WAY_OUT: &str = r#"{"validateNewSchemas": false} in the config of the subject allows this"#;

pub(super) struct Draft {
    format: Format,
    /// Empty if the request only changes the annotations of the latest version.
    text: String,
    references: Vec<Reference>,
    pub(super) annotations: Annotations,
    pub(super) id: Option<i32>,
    /// With -1, only the latest version counts as an existing one.
    pub(super) version: Option<i32>,
}

/// A draft in the form in which it would be stored.
pub(super) struct Parsed {
    /// The schema, or the error of its parser. That error is not returned at once, because a text
    /// that cannot be parsed can still equal a stored one, or be imported.
    pub(super) schema: Result<Schema>,
    text: String,
    format: Format,
    references: Vec<Reference>,
    printed: Option<Printed>,
    pub(super) forms: Forms,
    /// The error for registering this schema as a new version. It can still match a version that
    /// exists.
    pub(super) flaw: Option<Error>,
}

impl Draft {
    pub(super) fn read(call: &Call<'_>) -> Result<Self> {
        let body = call.body()?;
        let text = |key| {
            let text = body.get(key).map_or(Some(""), Json::as_str);
            text.ok_or_else(|| Error::wrong_field(key, "a string"))
        };
        let format = match text("schemaType")? {
            "" => Format::Avro,
            name => Format::parse(name).ok_or_else(|| {
                Error::invalid_schema(format_args!(
                    "Invalid schema type {}: it is AVRO, JSON or PROTOBUF",
                    shortened(name)
                ))
            })?,
        };
        annotations::check(&body, ANNOTATION_KEYS)?;
        for key in ["schemaTagsToAdd", "schemaTagsToRemove"] {
            if body
                .get(key)
                .and_then(Json::as_array)
                .is_some_and(|it| !it.is_empty())
            {
                return Err(Error::invalid_schema(format_args!(
                    "{key} is not supported"
                )));
            }
        }
        let references = body.get("references").map_or(Some(&[][..]), Json::as_array);
        let references = references.ok_or_else(|| Error::wrong_field("references", "an array"))?;
        Ok(Self {
            format,
            text: text("schema")?.trim().to_owned(),
            references: references
                .iter()
                .map(|it| read_reference(call, it))
                .collect::<Result<_>>()?,
            annotations: Annotations::read(&body, ANNOTATION_KEYS),
            id: number_at(&body, "id")?.filter(|it| *it >= 0),
            version: number_at(&body, "version")?.filter(|it| *it != 0),
        })
    }

    pub(super) fn has_text(&self) -> bool {
        !self.text.is_empty()
    }

    /// Uses the schema of a stored version, for a request that has no text of its own.
    pub(super) fn take_schema_of(&mut self, content: &Content) {
        self.format = content.format().unwrap_or_default();
        self.text.clone_from(&content.text);
        self.references.clone_from(&content.references);
    }

    /// Parses the schema. An import is neither normalized nor checked by the stricter rules for new
    /// schemas.
    pub(super) fn parse(
        &self,
        call: &Call<'_>,
        config: &Config,
        is_import: bool,
    ) -> Result<Parsed> {
        if !self.has_text() {
            return Err(Error::invalid_schema(
                "Empty schema; the member \"schema\" must have its text as a string",
            ));
        }
        let is_strict = !is_import && config.flag("validateNewSchemas") != Some(false);
        let normalizes =
            !is_import && (call.flag("normalize") || config.flag("normalize") == Some(true));
        let parsed = self.try_parse(call, is_strict, normalizes);
        Ok(parsed.unwrap_or_else(|why| self.unparsed(call, &why, is_import)))
    }

    /// The result for a text that the parser has refused with `why`.
    fn unparsed(&self, call: &Call<'_>, why: &Invalid, is_import: bool) -> Parsed {
        // The parsers of Protobuf differ in what they accept, so another registry may have stored a
        // text that this one cannot parse. It may be imported if it looks like a schema and all its
        // references exist.
        let is_importable = is_import
            && self.format == Format::Protobuf
            && self.text.contains('{')
            && !matches!(why, Invalid::MissingImport(_))
            && stored::imports(call.state, &self.references).is_ok();
        Parsed {
            schema: Err(self.refusal(why)),
            text: self.text.clone(),
            format: self.format,
            references: self.references.clone(),
            printed: None,
            forms: Forms::default(),
            flaw: (!is_importable).then(|| self.refusal(why)),
        }
    }

    fn refusal(&self, why: &Invalid) -> Error {
        Error::invalid_schema(format_args!(
            "with the schemaType {}, {why}",
            self.format.name()
        ))
    }

    /// Parses and optionally normalizes the text. If it breaks only the stricter rules for new
    /// schemas, parsing succeeds and the error is kept as the `flaw`.
    fn try_parse(
        &self,
        call: &Call<'_>,
        is_strict: bool,
        normalizes: bool,
    ) -> std::result::Result<Parsed, Invalid> {
        let mut references = self.references.clone();
        let imports = stored::imports(call.state, &self.references)?;
        let parse =
            |text: &str, age| Schema::parse(self.format, text, &imports, age, &Budget::new());
        let (mut schema, mut flaw) =
            match parse(&self.text, if is_strict { Age::New } else { Age::Stored }) {
                Ok(schema) => (schema, None),
                Err(why) if is_strict => {
                    let why = Invalid::Other(format!("{why}; {WAY_OUT}"));
                    (parse(&self.text, Age::Stored)?, Some(why))
                }
                Err(why) => return Err(why),
            };
        let is_deleted = |it: &&Reference| {
            call.state
                .version(&it.subject, it.version)
                .is_some_and(|it| it.is_deleted)
        };
        if is_strict && let Some(deleted) = references.iter().find(is_deleted) {
            flaw = Some(stored::missing(&deleted.subject, deleted.version));
        }
        let mut original = None;
        if normalizes {
            let text = match schema.as_protobuf() {
                Some(it) => it.normalized(call.flag("normalize"), &call.budget)?,
                None => schema.normalized(&call.budget)?,
            };
            original = Some(std::mem::replace(&mut schema, parse(&text, Age::Stored)?));
            // Normalizing sorts the references, but only if the schema still parses afterwards. In
            // Avro, their order matters if one uses a type of another without referring to it.
            let mut sorted = references.clone();
            sorted.sort();
            sorted.dedup();
            let imports = stored::imports(call.state, &sorted)?;
            if sorted == references
                || Schema::parse(
                    self.format,
                    schema.canonical(),
                    &imports,
                    Age::Stored,
                    &Budget::new(),
                )
                .is_ok()
            {
                references = sorted.clone();
            }
        }
        let printed = stored::printed_of(&schema, &call.budget)?;
        Ok(Parsed {
            forms: Forms::new(&schema, &printed, original.as_ref())?,
            printed: Some(printed),
            text: schema.canonical().to_owned(),
            schema: Ok(schema),
            format: self.format,
            references,
            flaw: flaw.map(|why| self.refusal(&why)),
        })
    }
}

impl Parsed {
    /// Prepares the search for this schema among stored versions. `limit` is the loosest match that
    /// counts.
    pub(super) fn wanted(&self, annotations: Annotations, limit: Match) -> Wanted<'_> {
        Wanted {
            content: self.content(annotations),
            forms: &self.forms,
            limit,
        }
    }

    pub(super) fn content(&self, annotations: Annotations) -> Content {
        let content = Content::new(
            self.format.name(),
            self.text.clone(),
            self.references.clone(),
            annotations,
        );
        content.printed.get_or_init(|| self.printed.clone());
        content
    }
}

/// Reads one reference, checks that the caller may see its subject, and resolves the version -1 to
/// the latest.
fn read_reference(call: &Call<'_>, json: &Json) -> Result<Reference> {
    let incomplete = || Error::invalid_schema("a reference needs a name, a subject and a version");
    let mut reference = Reference::read(json).ok_or_else(incomplete)?;
    reference.subject = unqualified(&reference.subject)?.to_owned();
    call.authorize(Operation::Describe, Some(&reference.subject))?;
    if reference.version == -1
        && let Some(latest) = call.state.latest(&reference.subject)
    {
        reference.version = latest.number;
    }
    Ok(reference)
}
