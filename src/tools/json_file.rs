//! The JSON files that tools read, with the errors of Kafka's reader
//! (org.apache.kafka.server.util.json). A file may have a byte order mark, and be in UTF-16.

use serde_json::Value;

use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_command::exception::Exception;
use barnabas_command::session::read_text;

const LOGGER: &str = "barnabas::tools::json_file";

/// A value in a file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Json<'a>(pub(super) &'a Value);

/// Reads a file. The inner error has the place of a mistake in the syntax.
pub(super) fn read(file: &str) -> Result<Result<Value, String>, Exception> {
    let text = read_text(file).map_err(|cause| {
        let message = format!("Unable to read file {file}\nCaused by: {cause}");
        Exception::new("java.io.IOException", message)
    })?;
    let mut values = serde_json::Deserializer::from_str(&text).into_iter();
    let first = match values.next() {
        Some(Ok(value)) => value,
        Some(Err(why)) => return Ok(Err(format!("{file} is not valid JSON: {why}"))),
        None => return Ok(Err(format!("{file} is not valid JSON: it is empty"))),
    };
    // Kafka's tools accept such a file, so scripts may rely on it.
    if values.next().is_some() {
        warn!("{file} has text after its JSON value, which is ignored");
    }
    Ok(Ok(first))
}

/// The error of a tool whose message about invalid syntax names no place. The log has it.
pub(super) fn syntax_error(why: &str, message: &str) -> Exception {
    warn!("{why}");
    Exception::operation_failed(message)
}

fn mapping_error(message: String) -> Exception {
    Exception::new(
        "com.fasterxml.jackson.databind.JsonMappingException",
        message,
    )
}

impl<'a> Json<'a> {
    fn unexpected(self, expected: &str) -> Exception {
        mapping_error(format!("Expected {expected}, received {}", self.0))
    }

    /// A field of an object, if it has it.
    pub(super) fn optional(self, name: &str) -> Result<Option<Self>, Exception> {
        let object = self.0.as_object();
        let object = object.ok_or_else(|| self.unexpected("JSON object"))?;
        Ok(object.get(name).map(Json))
    }

    pub(super) fn field(self, name: &str) -> Result<Self, Exception> {
        let field = self.optional(name)?;
        field.ok_or_else(|| mapping_error(format!("No such field exists: `{name}`")))
    }

    /// The elements of an array of objects.
    pub(super) fn elements(self) -> Result<impl Iterator<Item = Self>, Exception> {
        let array = self.0.as_array();
        let array = array.ok_or_else(|| self.unexpected("JSON array"))?;
        Ok(array.iter().map(Json))
    }

    /// An array of numbers or strings.
    pub(super) fn list<T>(
        self,
        element: fn(Self) -> Result<T, Exception>,
    ) -> Result<Vec<T>, Exception> {
        let elements = self.elements();
        let elements = elements.map_err(|_| self.unexpected("`JSON array` value"))?;
        elements.map(element).collect()
    }

    pub(super) fn string(self) -> Result<&'a str, Exception> {
        let text = self.0.as_str();
        text.ok_or_else(|| self.unexpected("`String` value"))
    }

    pub(super) fn integer(self) -> Result<i32, Exception> {
        let number = self.0.as_i64().and_then(|number| number.try_into().ok());
        number.ok_or_else(|| self.unexpected("`Integer` value"))
    }

    pub(super) fn long(self) -> Result<i64, Exception> {
        let number = self.0.as_i64();
        number.ok_or_else(|| self.unexpected("`Long` value"))
    }

    /// Returns an error unless the field `version` of a document is 1, which is its default.
    pub(super) fn check_version(self) -> Result<(), Exception> {
        match self.optional("version")?.map(Self::integer).transpose()? {
            None | Some(1) => Ok(()),
            Some(version) => Err(Exception::operation_failed(format!(
                "Not supported version field value {version}"
            ))),
        }
    }

    /// The fields `topic` and `partition` of an object.
    pub(super) fn partition(self) -> Result<TopicPartition, Exception> {
        let topic = self.field("topic")?.string()?;
        let partition = self.field("partition")?.integer()?;
        Ok(TopicPartition::new(topic, partition))
    }
}
