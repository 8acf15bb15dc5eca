//! The records of `_schemas`: compact JSON, as Confluent's registry and Karapace write it.

use barnabas_schemas::json::Json;

/// The subject of the record with the highest id. Other registries skip its type.
const HIGHEST_ID: &str = "barnabas.highest.id";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// Where a subject is optional, `None` stands for all subjects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(Option<String>),
    Mode(Option<String>),
    /// All versions up to the one in the value are soft-deleted.
    DeleteSubject(String),
    /// Soft-deleted versions are forgotten.
    ClearSubject(Option<String>),
    /// Stores the highest id given out. It outlasts the schema with that id, so that the id is
    /// never reused.
    HighestId,
    Noop,
}

impl Key {
    /// Returns `None` for an unknown type.
    pub(crate) fn read(json: &Json) -> Option<Self> {
        let subject = json.text_at("subject").map(str::to_owned);
        Some(match json.text_at("keytype")? {
            "SCHEMA" => Self::Schema(subject?, json.get("version")?.as_number()?),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject?),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject),
            "NOOP" if subject.as_deref() == Some(HIGHEST_ID) => Self::HighestId,
            "NOOP" => Self::Noop,
            _ => return None,
        })
    }

    /// Compaction compares bytes, so the order of the members matters.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (keytype, subject, version) = match self {
            Self::Schema(subject, version) => ("SCHEMA", Some(subject.as_str()), Some(version)),
            Self::Config(subject) => ("CONFIG", subject.as_deref(), None),
            Self::Mode(subject) => ("MODE", subject.as_deref(), None),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", Some(subject.as_str()), None),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", subject.as_deref(), None),
            Self::HighestId => ("NOOP", Some(HIGHEST_ID), None),
            Self::Noop => ("NOOP", None, None),
        };
        let subject = Json::from(subject);
        let text = match version {
            Some(version) => format!(
                r#"{{"keytype":"{keytype}","subject":{subject},"version":{version},"magic":1}}"#
            ),
            None => format!(r#"{{"keytype":"{keytype}","subject":{subject},"magic":0}}"#),
        };
        text.into_bytes()
    }

    pub(crate) fn with_value(&self, value: &Json) -> Record {
        Record {
            key: self.encode(),
            value: Some(value.to_string().into_bytes()),
        }
    }
}
