//! How the console consumers print a record
//! (org.apache.kafka.tools.consumer.DefaultMessageFormatter).

use std::collections::HashMap;
use std::io::{self, Write};

use barnabas_client::ReceivedRecord;
use barnabas_protocol::records::batch::TimestampType;

/// What to print of a record, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Column {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers,
    Key,
    Value,
}

const COLUMNS: [(&str, Column); 8] = [
    ("print.timestamp", Column::Timestamp),
    ("print.partition", Column::Partition),
    ("print.offset", Column::Offset),
    ("print.delivery", Column::Delivery),
    ("print.epoch", Column::Epoch),
    ("print.headers", Column::Headers),
    ("print.key", Column::Key),
    ("print.value", Column::Value),
];

/// How bytes become text. The names are those of Kafka's deserializers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deserializer {
    Bytes,
    String,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    Uuid,
}

const DESERIALIZERS: [(&str, Deserializer); 8] = [
    ("StringDeserializer", Deserializer::String),
    ("ShortDeserializer", Deserializer::Short),
    ("IntegerDeserializer", Deserializer::Integer),
    ("LongDeserializer", Deserializer::Long),
    ("FloatDeserializer", Deserializer::Float),
    ("DoubleDeserializer", Deserializer::Double),
    ("BooleanDeserializer", Deserializer::Boolean),
    ("UUIDDeserializer", Deserializer::Uuid),
];

pub(super) struct RecordFormat {
    /// Whether records are only counted.
    prints_nothing: bool,
    columns: Vec<Column>,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key: Deserializer,
    value: Deserializer,
    headers: Deserializer,
}

impl RecordFormat {
    /// Reads the properties of a formatter. `class` is its Java class, or empty for the default.
    pub(super) fn new(class: &str, properties: &HashMap<String, String>) -> Result<Self, String> {
        let class = class.rsplit('.').next().unwrap_or_default();
        let prints_nothing = match class {
            "" | "DefaultMessageFormatter" | "LoggingMessageFormatter" => false,
            "NoOpMessageFormatter" => true,
            _ => {
                return Err(format!(
                    "the formatter {class} is not supported by this tool"
                ));
            }
        };
        let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
        let is_printed = |name: &str| {
            let chosen = properties.get(name).map(is_true);
            chosen.unwrap_or(name == "print.value")
        };
        let text = |name: &str, default: &str| {
            properties
                .get(name)
                .map_or_else(|| default.to_owned(), Clone::clone)
        };
        let columns = COLUMNS.iter().filter(|(name, _)| is_printed(name));
        Ok(Self {
            prints_nothing,
            columns: columns.map(|(_, column)| *column).collect(),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key: deserializer(properties, "key.deserializer")?,
            value: deserializer(properties, "value.deserializer")?,
            headers: deserializer(properties, "headers.deserializer")?,
        })
    }

    /// Writes a record. Separators stand between columns, and a line separator at the end.
    pub(super) fn write(&self, record: &ReceivedRecord, out: &mut impl Write) -> io::Result<()> {
        if self.prints_nothing {
            return Ok(());
        }
        for (index, column) in self.columns.iter().enumerate() {
            if index > 0 {
                out.write_all(self.key_separator.as_bytes())?;
            }
            self.write_column(*column, record, out)?;
        }
        match self.columns.is_empty() {
            true => Ok(()),
            false => out.write_all(self.line_separator.as_bytes()),
        }
    }

    fn write_column(
        &self,
        column: Column,
        record: &ReceivedRecord,
        out: &mut impl Write,
    ) -> io::Result<()> {
        match column {
            Column::Timestamp => match record.timestamp_type {
                Some(TimestampType::CreateTime) => write!(out, "CreateTime:{}", record.timestamp),
                Some(TimestampType::LogAppendTime) => {
                    write!(out, "LogAppendTime:{}", record.timestamp)
                }
                None => write!(out, "NO_TIMESTAMP"),
            },
            Column::Partition => write!(out, "Partition:{}", record.partition),
            Column::Offset => write!(out, "Offset:{}", record.offset),
            Column::Delivery => match record.delivery_count {
                Some(count) => write!(out, "Delivery:{count}"),
                None => write!(out, "Delivery:NOT_PRESENT"),
            },
            // Java's tools drop the epoch.
            Column::Epoch => write!(out, "Epoch:NOT_PRESENT"),
            Column::Headers if record.headers.is_empty() => write!(out, "NO_HEADERS"),
            Column::Headers => {
                for (index, (key, value)) in record.headers.iter().enumerate() {
                    if index > 0 {
                        out.write_all(self.headers_separator.as_bytes())?;
                    }
                    write!(out, "{}:", String::from_utf8_lossy(key))?;
                    self.write_bytes(self.headers, value.as_deref(), out)?;
                }
                Ok(())
            }
            Column::Key => self.write_bytes(self.key, record.key.as_deref(), out),
            Column::Value => self.write_bytes(self.value, record.value.as_deref(), out),
        }
    }

    fn write_bytes(
        &self,
        deserializer: Deserializer,
        bytes: Option<&[u8]>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        match bytes {
            Some(bytes) => out.write_all(&deserializer.to_text(bytes)?),
            None => out.write_all(self.null_literal.as_bytes()),
        }
    }
}

fn deserializer(properties: &HashMap<String, String>, name: &str) -> Result<Deserializer, String> {
    let Some(class) = properties.get(name) else {
        return Ok(Deserializer::Bytes);
    };
    let short = class.rsplit('.').next().unwrap_or_default();
    let known = DESERIALIZERS.iter().find(|(known, _)| *known == short);
    match known {
        Some((_, deserializer)) => Ok(*deserializer),
        None => Err(format!(
            "the deserializer {class} is not supported by this tool"
        )),
    }
}

impl Deserializer {
    fn to_text(self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let text = match self {
            Self::Bytes => return Ok(bytes.to_vec()),
            Self::String => String::from_utf8_lossy(bytes).into_owned(),
            Self::Short => i16::from_be_bytes(exact(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(exact(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(exact(bytes)?).to_string(),
            Self::Float => format!("{:?}", f32::from_be_bytes(exact(bytes)?)),
            Self::Double => format!("{:?}", f64::from_be_bytes(exact(bytes)?)),
            Self::Boolean => (exact::<1>(bytes)? != [0]).to_string(),
            Self::Uuid => String::from_utf8_lossy(bytes).into_owned(),
        };
        Ok(text.into_bytes())
    }
}

fn exact<const N: usize>(bytes: &[u8]) -> io::Result<[u8; N]> {
    bytes.try_into().map_err(|_| {
        let message = format!("Size of data received is not {N}: {}", bytes.len());
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(properties: &[(&str, &str)]) -> String {
        let properties = properties
            .iter()
            .map(|(name, value)| ((*name).into(), (*value).into()));
        let format = RecordFormat::new("", &properties.collect()).unwrap();
        let record = ReceivedRecord {
            topic: "t".to_owned(),
            partition: 3,
            offset: 7,
            leader_epoch: 0,
            timestamp: 5,
            timestamp_type: Some(TimestampType::CreateTime),
            key: None,
            value: Some(vec![0, 0, 0, 9]),
            headers: vec![(b"a".to_vec(), None), (b"b".to_vec(), Some(b"2".to_vec()))],
            delivery_count: None,
        };
        let mut out = Vec::new();
        format.write(&record, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn only_the_value_is_printed_by_default() {
        assert_eq!(printed(&[]), "\0\0\0\t\n");
    }

    #[test]
    fn columns_have_the_order_and_labels_of_kafka() {
        let class = "org.apache.kafka.common.serialization.IntegerDeserializer";
        let all = COLUMNS.iter().map(|(name, _)| (*name, "true"));
        let all: Vec<_> = all
            .chain([("value.deserializer", class), ("null.literal", "-")])
            .collect();
        assert_eq!(
            printed(&all),
            "CreateTime:5\tPartition:3\tOffset:7\tDelivery:NOT_PRESENT\tEpoch:NOT_PRESENT\t\
             a:-,b:2\t-\t9\n"
        );
    }
}
