//! How the console producer turns a line into a record.

use crate::properties::Properties;
use barnabas_client::producer::{Headers, NewRecord};
use barnabas_tool_support::exception::Exception;

/// How a line is split into headers, key and value
/// (org.apache.kafka.tools.LineMessageReader).
pub(super) struct LineFormat {
    parses_key: bool,
    key_separator: String,
    parses_headers: bool,
    /// Ends the headers of a line.
    headers_delimiter: String,
    /// Separates one header from the next.
    headers_separator: String,
    /// Separates the name of a header from its value.
    headers_key_separator: String,
    /// Whether a line with a missing separator is accepted.
    ignores_errors: bool,
    /// The text that stands for null.
    null_marker: Option<String>,
}

impl LineFormat {
    pub(super) fn new(properties: &mut Properties) -> Result<Self, Exception> {
        let format = Self {
            parses_key: properties.boolean("parse.key", false),
            key_separator: properties.text("key.separator", "\t"),
            parses_headers: properties.boolean("parse.headers", false),
            headers_delimiter: properties.text("headers.delimiter", "\t"),
            headers_separator: properties.text("headers.separator", ","),
            headers_key_separator: properties.text("headers.key.separator", ":"),
            ignores_errors: properties.boolean("ignore.error", false),
            null_marker: properties.take("null.marker"),
        };
        let separators = [
            ("headers.delimiter", &format.headers_delimiter),
            ("headers.separator", &format.headers_separator),
            ("headers.key.separator", &format.headers_key_separator),
        ];
        for (index, (name, value)) in separators.iter().enumerate() {
            if let Some((other, _)) = separators[index + 1..]
                .iter()
                .find(|(_, other)| other == value)
            {
                return Err(kafka_exception(format!(
                    "{name} and {other} may not be equal"
                )));
            }
        }
        let with_key = [("key.separator", &format.key_separator)];
        for (name, value) in with_key.iter().chain(&separators) {
            if format.null_marker.as_ref() == Some(*value) {
                return Err(kafka_exception(format!(
                    "null.marker and {name} may not be equal"
                )));
            }
        }
        Ok(format)
    }

    /// Splits a line into a record. `number` is the line's number, for errors.
    pub(super) fn parse(&self, line: &[u8], number: u64) -> Result<NewRecord, Exception> {
        // Java decodes the line as UTF-8 and encodes the parts again.
        let line = String::from_utf8_lossy(line);
        let mut rest = &*line;
        let mut take = |separator: &str, name: &str| match rest.split_once(separator) {
            Some((part, behind)) => {
                rest = behind;
                Ok(Some(part))
            }
            None if self.ignores_errors => Ok(None),
            None => Err(missing_separator(name, number, &line)),
        };
        let headers = if self.parses_headers {
            take(&self.headers_delimiter, "headers delimiter")?
        } else {
            None
        };
        let key = if self.parses_key {
            take(&self.key_separator, "key separator")?
        } else {
            None
        };
        let headers = match headers {
            Some(headers) if !self.is_null(headers) => self.parse_headers(headers, number)?,
            _ => Vec::new(),
        };
        Ok(NewRecord {
            key: key.and_then(|key| self.bytes(key)),
            value: self.bytes(rest),
            headers,
        })
    }

    fn parse_headers(&self, headers: &str, number: u64) -> Result<Headers, Exception> {
        let pairs = headers.split(&self.headers_separator);
        pairs.map(|pair| self.parse_header(pair, number)).collect()
    }

    /// Returns the name and the value of one header.
    fn parse_header(
        &self,
        pair: &str,
        number: u64,
    ) -> Result<(String, Option<Vec<u8>>), Exception> {
        match pair.split_once(&self.headers_key_separator) {
            Some((key, _)) if self.is_null(key) => Err(kafka_exception(format!(
                "Header keys should not be equal to the null marker '{key}' as they can't be null"
            ))),
            Some((key, value)) => Ok((key.to_owned(), self.bytes(value))),
            None if self.ignores_errors => Ok((pair.to_owned(), None)),
            None => Err(kafka_exception(format!(
                "No header key separator found in pair '{pair}' on line number {number}"
            ))),
        }
    }

    fn is_null(&self, text: &str) -> bool {
        self.null_marker.as_deref() == Some(text)
    }

    fn bytes(&self, text: &str) -> Option<Vec<u8>> {
        (!self.is_null(text)).then(|| text.as_bytes().to_vec())
    }
}

fn kafka_exception(message: String) -> Exception {
    Exception::new("org.apache.kafka.common.KafkaException", message)
}

fn missing_separator(name: &str, number: u64, line: &str) -> Exception {
    kafka_exception(format!("No {name} found on line number {number}: '{line}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(properties: &[(&str, &str)]) -> Result<LineFormat, Exception> {
        let pairs = properties
            .iter()
            .map(|(name, value)| ((*name).into(), (*value).into()));
        LineFormat::new(&mut Properties(pairs.collect()))
    }

    #[test]
    fn a_line_is_split_into_headers_key_and_value() {
        let all = [
            ("parse.key", "true"),
            ("parse.headers", "true"),
            ("null.marker", "N"),
        ];
        let format = format(&all).unwrap();
        let record = format.parse(b"a:1,b:N\tk\tv\tw", 1).unwrap();
        let headers = vec![
            ("a".to_owned(), Some(b"1".to_vec())),
            ("b".to_owned(), None),
        ];
        assert_eq!(record.headers, headers);
        assert_eq!(record.key.as_deref(), Some(&b"k"[..]));
        assert_eq!(record.value.as_deref(), Some(&b"v\tw"[..]));
        assert_eq!(format.parse(b"N\tN\tN", 1).unwrap(), NewRecord::default());
        let missing = format.parse(b"a:1\tvalue", 7).unwrap_err();
        assert_eq!(
            missing.message(),
            "No key separator found on line number 7: 'a:1\tvalue'"
        );
    }

    #[test]
    fn equal_separators_are_rejected() {
        for (name, value) in [("headers.separator", ":"), ("null.marker", "\t")] {
            assert!(format(&[(name, value)]).is_err(), "{name}");
        }
    }
}
