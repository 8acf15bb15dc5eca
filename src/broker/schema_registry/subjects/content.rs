//! A schema with all that belongs to its identity. Equal contents have the same id in every
//! subject.

use std::sync::OnceLock;

use md5::{Digest, Md5};

use crate::subjects::annotations::Annotations;
use barnabas_schemas::json::Json;
use barnabas_schemas::protobuf::Positions;
use barnabas_schemas::schema::{Format, fingerprint};

pub(crate) type Hash = [u8; 16];

pub(crate) const ANNOTATION_KEYS: [&str; 2] = ["metadata", "ruleSet"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

#[derive(Debug)]
pub(crate) struct Content {
    /// Another registry may have stored a type that is unknown here.
    pub type_name: String,
    pub text: String,
    pub references: Vec<Reference>,
    pub annotations: Annotations,
    /// The MD5 hash of the text, the references and the annotations, which the API shows as a UUID.
    pub guid: Hash,
    /// A cheap hash of the text that finds candidates for equality without parsing.
    pub fingerprint: u64,
    /// The hashes of the text as it is printed here; `None` if it cannot be parsed. A schema is
    /// parsed only when it is a candidate for a request, so that loading is quick.
    pub printed: OnceLock<Option<Printed>>,
}

/// What is derived from a parsed schema in order to compare it with others.
#[derive(Clone, Debug)]
pub(crate) struct Printed {
    /// The hash of the text as this registry prints it.
    pub canonical: Hash,
    /// The hash of the essence, a form that omits differences without meaning.
    pub essence: Hash,
    /// The essence of the text that Java's serializer makes of a Protobuf schema.
    pub of_serializer: Hash,
    /// How a Protobuf schema numbers its messages.
    pub positions: Positions,
    /// Whether a serializer may have printed this Protobuf text from generated code.
    pub may_be_generated: bool,
}

pub(crate) fn hash(text: &str) -> Hash {
    Md5::digest(text).into()
}

impl Reference {
    pub(crate) fn read(json: &Json) -> Option<Self> {
        let version = json.get("version")?;
        Some(Self {
            name: json.text_at("name")?.to_owned(),
            subject: json.text_at("subject")?.to_owned(),
            version: version
                .as_number()
                .or_else(|| version.as_str()?.parse().ok())?,
        })
    }
}

impl Content {
    pub(crate) fn new(
        type_name: &str,
        text: String,
        references: Vec<Reference>,
        annotations: Annotations,
    ) -> Self {
        let mut md5 = Md5::new_with_prefix(&text);
        for it in &references {
            for bytes in [
                it.name.as_bytes(),
                it.subject.as_bytes(),
                &it.version.to_be_bytes(),
            ] {
                md5.update(bytes);
            }
        }
        annotations.digest(&mut |bytes| md5.update(bytes));
        Self {
            type_name: type_name.to_owned(),
            fingerprint: fingerprint(&text),
            guid: md5.finalize().into(),
            text,
            references,
            annotations,
            printed: OnceLock::new(),
        }
    }

    pub(crate) fn format(&self) -> Option<Format> {
        Format::parse(&self.type_name)
    }

    /// Whether all but the text is equal. Equal GUIDs prove nothing, since MD5 has collisions.
    pub(crate) fn has_context_of(&self, other: &Self) -> bool {
        (&self.type_name, &self.references, &self.annotations)
            == (&other.type_name, &other.references, &other.annotations)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.text == other.text && self.has_context_of(other)
    }

    /// Adds the members that records and responses share.
    pub(crate) fn add_to(&self, json: &mut Json, text: &str) {
        let references = self.references.iter().map(|it| {
            Json::object([
                ("name", it.name.as_str().into()),
                ("subject", it.subject.as_str().into()),
                ("version", it.version.into()),
            ])
        });
        json.set(
            "references",
            (!self.references.is_empty()).then(|| Json::from_iter(references)),
        );
        json.set("metadata", self.annotations.metadata.clone());
        json.set("ruleSet", self.annotations.rule_set.clone());
        json.set("schema", text);
    }
}
