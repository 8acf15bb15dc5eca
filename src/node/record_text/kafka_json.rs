//! Prints messages as the JSON converters of Kafka's schemas do.
//!
//! A field has the name of its declaration in camel case, and tagged fields come last. The tables
//! here list where Kafka's schemas differ from that.

use std::fmt::{self, Display, Write};

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;

use barnabas_config::value::print_double;
use barnabas_protocol::inspect::{Content, Inspect};
use barnabas_protocol::subscription::{Assignment, Subscription, subscription_version};

/// Structs, each with fields and their names in Kafka's schema.
const RENAMED: &[(&str, &[(&str, &str)])] = &[
    (
        "LeaderChangeVoter",
        &[("id", "voterId"), ("directory", "voterDirectoryId")],
    ),
    (
        "Voter",
        &[
            ("id", "voterId"),
            ("directory", "voterDirectoryId"),
            ("kraft_versions", "kRaftVersionFeature"),
        ],
    ),
    (
        "KraftVersions",
        &[
            ("min", "minSupportedVersion"),
            ("max", "maxSupportedVersion"),
        ],
    ),
    ("GroupKey", &[("group", "groupId")]),
    ("MemberKey", &[("group", "groupId"), ("member", "memberId")]),
    (
        "ConsumerGroupRegularExpressionKey",
        &[("group", "groupId"), ("regex", "regularExpression")],
    ),
    (
        "ConsumerGroupMemberMetadataValue",
        &[("classic", "classicMemberMetadata")],
    ),
    (
        "Transaction",
        &[
            ("timeout_ms", "transactionTimeoutMs"),
            ("state", "transactionStatus"),
            ("topics", "transactionPartitions"),
            ("updated_ms", "transactionLastUpdateTimestampMs"),
            ("started_ms", "transactionStartTimestampMs"),
            ("client_version", "clientTransactionVersion"),
        ],
    ),
    (
        "TxnTopic",
        &[("name", "topic"), ("partitions", "partitionIds")],
    ),
];

/// A struct, a field, and the field before which Kafka's schema has it.
const MOVED: &[(&str, &str, &str)] = &[
    ("PartitionRecord", "leader_recovery_state", "leader_epoch"),
    ("PartitionChangeRecord", "directories", "last_known_elr"),
    (
        "PartitionChangeRecord",
        "directories",
        "eligible_leader_replicas",
    ),
    (
        "ShareSnapshotValue",
        "delivery_complete_count",
        "create_timestamp",
    ),
    (
        "ShareUpdateValue",
        "delivery_complete_count",
        "state_batches",
    ),
    ("Transaction", "previous_producer_id", "producer_epoch"),
    ("Transaction", "next_producer_id", "producer_epoch"),
];

/// A struct, and a field that Kafka's schema lacks.
const OMITTED: &[(&str, &str)] = &[("Transaction", "last_epoch")];

/// A version of a message, which is displayed as JSON.
#[derive(Clone, Copy)]
pub struct Json<'a> {
    value: &'a dyn Inspect,
    version: i16,
    has_consumers: bool,
}

impl<'a> Json<'a> {
    pub fn new(value: &'a dyn Inspect, version: i16) -> Self {
        Self {
            value,
            version,
            has_consumers: false,
        }
    }

    /// Also decodes the subscriptions and assignments of the members of a classic group.
    pub fn with_consumers(mut self, has_consumers: bool) -> Self {
        self.has_consumers = has_consumers;
        self
    }

    /// Writes the fields of the struct `name` with the names and in the order of Kafka's schema.
    fn write_struct(
        &self,
        name: &str,
        mut fields: Vec<(&str, &dyn Inspect)>,
        f: &mut fmt::Formatter<'_>,
    ) -> fmt::Result {
        fields.retain(|(field, _)| !OMITTED.iter().any(|it| it.0 == name && it.1 == *field));
        for (_, moved, next) in MOVED.iter().filter(|(of, ..)| *of == name) {
            let place = |wanted: &str| fields.iter().position(|(field, _)| *field == wanted);
            if let Some((from, to)) = place(moved).zip(place(next)).filter(|(from, to)| from > to) {
                fields[to..=from].rotate_right(1);
            }
        }
        f.write_char('{')?;
        for (index, (field, value)) in fields.into_iter().enumerate() {
            f.write_str(if index == 0 { "\"" } else { ",\"" })?;
            write_name(name, field, f)?;
            f.write_str("\":")?;
            match self.consumer_message(field, value) {
                Some((version, message)) => Json::new(&*message, version).fmt(f)?,
                None => Json { value, ..*self }.fmt(f)?,
            }
        }
        f.write_char('}')
    }

    /// The version and the content of a field with a subscription or an assignment.
    fn consumer_message(
        &self,
        field: &str,
        value: &dyn Inspect,
    ) -> Option<(i16, Box<dyn Inspect>)> {
        let (true, Content::Bytes(bytes)) = (self.has_consumers, value.content(self.version))
        else {
            return None;
        };
        let message: Box<dyn Inspect> = match field {
            "subscription" => Box::new(Subscription::decode(bytes).ok()?.1),
            "assignment" => Box::new(Assignment::decode(bytes).ok()?),
            _ => return None,
        };
        Some((subscription_version(bytes)?, message))
    }
}

impl Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value.content(self.version) {
            Content::Null => f.write_str("null"),
            Content::Bool(flag) => write!(f, "{flag}"),
            Content::Integer(number) => write!(f, "{number}"),
            Content::Float(number) if number.is_finite() => f.write_str(&print_double(number)),
            Content::Float(number) => write_text(&print_double(number), f),
            Content::Id(id) => write!(f, "\"{id}\""),
            Content::Text(text) => write_text(text, f),
            Content::Bytes(bytes) => write!(f, "\"{}\"", Base64Display::new(bytes, &STANDARD)),
            Content::List(items) => {
                f.write_char('[')?;
                for (index, value) in items.enumerate() {
                    f.write_str(if index == 0 { "" } else { "," })?;
                    Json { value, ..*self }.fmt(f)?;
                }
                f.write_char(']')
            }
            Content::Struct { name, fields } => self.write_struct(name, fields, f),
        }
    }
}

/// Writes Kafka's name for a field of the struct `of`: from `RENAMED`, or else in camel case.
fn write_name(of: &str, field: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let renamed = RENAMED.iter().filter(|(name, _)| *name == of);
    let mut renamed = renamed.flat_map(|(_, fields)| *fields);
    if let Some((_, name)) = renamed.find(|(declared, _)| *declared == field) {
        return f.write_str(name);
    }
    let mut words = field.split('_');
    f.write_str(words.next().unwrap_or_default())?;
    words.try_for_each(|word| {
        let (initial, rest) = word.split_at(word.len().min(1));
        write!(f, "{}{rest}", initial.to_ascii_uppercase())
    })
}

/// Writes a string with the escapes of Jackson, whose hexadecimal digits are capitals.
fn write_text(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_char('"')?;
    for sign in text.chars() {
        match sign {
            '"' | '\\' | '\t' | '\n' | '\r' => write!(f, "{}", sign.escape_default())?,
            '\u{8}' => f.write_str("\\b")?,
            '\u{c}' => f.write_str("\\f")?,
            ..' ' => write!(f, "\\u{:04X}", u32::from(sign))?,
            _ => f.write_char(sign)?,
        }
    }
    f.write_char('"')
}
