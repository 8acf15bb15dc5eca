//! Errors with the names and messages that Kafka's tools print.
//!
//! A tool runs either as Kafka's script (`kafka-topics.sh`) or under its short name (`barnabas
//! topics`). Under the short name, errors are "plain": they show no Java class.

use std::borrow::Cow;
use std::fmt;

use kafka_protocol::messages::ApiKey;

use crate::outcome;
use barnabas_client::ClientError;
use barnabas_protocol::error::ErrorCode;

/// An error as a Java exception: the name of its class and its message. Under the short name of a
/// tool, it is displayed without the class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exception {
    class: Cow<'static, str>,
    message: String,
}

/// The class with which Java reports an error of a concurrent task, such as a request.
pub const EXECUTION_EXCEPTION: &str = "java.util.concurrent.ExecutionException";

/// The class of a message that Kafka's tools print without a stack trace.
const TERSE_EXCEPTION: &str = "org.apache.kafka.tools.TerseException";

/// The class whose message is only the name of the file.
const NO_SUCH_FILE: &str = "java.nio.file.NoSuchFileException";

/// The classes in `org.apache.kafka.common.errors` whose names do not follow from the error code.
const IRREGULAR_CLASSES: &[(ErrorCode, &str)] = &[
    (ErrorCode::UnknownServerError, "UnknownServerException"),
    (ErrorCode::CorruptMessage, "CorruptRecordException"),
    (ErrorCode::RequestTimedOut, "TimeoutException"),
    (ErrorCode::MessageTooLarge, "RecordTooLargeException"),
    (
        ErrorCode::RecordListTooLarge,
        "RecordBatchTooLargeException",
    ),
    (ErrorCode::OffsetMetadataTooLarge, "OffsetMetadataTooLarge"),
    (ErrorCode::NetworkException, "NetworkException"),
    (ErrorCode::InvalidTopicException, "InvalidTopicException"),
    (
        ErrorCode::InvalidRequiredAcks,
        "InvalidRequiredAcksException",
    ),
    (
        ErrorCode::TopicAuthorizationFailed,
        "TopicAuthorizationException",
    ),
    (
        ErrorCode::GroupAuthorizationFailed,
        "GroupAuthorizationException",
    ),
    (
        ErrorCode::ClusterAuthorizationFailed,
        "ClusterAuthorizationException",
    ),
    (
        ErrorCode::TransactionalIdAuthorizationFailed,
        "TransactionalIdAuthorizationException",
    ),
    (ErrorCode::TopicAlreadyExists, "TopicExistsException"),
    (ErrorCode::InvalidConfig, "InvalidConfigurationException"),
    (
        ErrorCode::OutOfOrderSequenceNumber,
        "OutOfOrderSequenceException",
    ),
    (
        ErrorCode::DuplicateSequenceNumber,
        "DuplicateSequenceException",
    ),
    (
        ErrorCode::InvalidProducerIdMapping,
        "InvalidPidMappingException",
    ),
    (
        ErrorCode::InvalidTransactionTimeout,
        "InvalidTxnTimeoutException",
    ),
    (ErrorCode::KafkaStorageError, "KafkaStorageException"),
    (
        ErrorCode::SaslAuthenticationFailed,
        "SaslAuthenticationException",
    ),
    (ErrorCode::NonEmptyGroup, "GroupNotEmptyException"),
    (
        ErrorCode::FeatureUpdateFailed,
        "FeatureUpdateFailedException",
    ),
];

impl Exception {
    /// Creates an exception of a class with its package, such as `java.util.concurrent.X`.
    pub fn new(class: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self {
            class: class.into(),
            message: message.into(),
        }
    }

    /// Replaces the message under the short name of a tool, where Kafka's does not name the cause.
    pub fn with_plain_message(mut self, message: impl fmt::Display) -> Self {
        if outcome::is_plain() {
            self.message = message.to_string();
        }
        self
    }

    /// Creates the exception for a missing file.
    pub fn no_such_file(file: &str) -> Self {
        Self::new(NO_SUCH_FILE, file)
            .with_plain_message(format_args!("the file {file} does not exist"))
    }

    /// Creates the exception for an invalid argument.
    pub fn illegal_argument(message: impl Into<String>) -> Self {
        Self::new("java.lang.IllegalArgumentException", message)
    }

    /// Creates the exception for options of a client that cannot be used.
    pub fn config(message: impl Into<String>) -> Self {
        Self::new("org.apache.kafka.common.config.ConfigException", message)
    }

    /// Creates the exception whose message is all that a tool prints.
    pub fn terse(message: impl Into<String>) -> Self {
        Self::new(TERSE_EXCEPTION, message)
    }

    /// Creates the exception for an operation that the tool itself refuses.
    pub fn operation_failed(message: impl Into<String>) -> Self {
        let class = "org.apache.kafka.server.common.AdminOperationException";
        Self::new(class, message)
    }

    /// Creates the exception for a text that is no number.
    pub fn number_format(text: &str) -> Self {
        let message = format!("For input string: \"{text}\"");
        Self::new("java.lang.NumberFormatException", message)
            .with_plain_message(format_args!("'{text}' is not a valid number"))
    }

    /// Creates the exception for the value of an option that has the wrong type.
    pub fn unparsable(option: &str, value: &str) -> Self {
        let message = format!("Cannot parse argument '{value}' of option {option}");
        Self::new("joptsimple.OptionArgumentConversionException", message)
    }

    /// Creates the exception for an error code. `None` or an empty message stands for Kafka's
    /// default message.
    pub fn from_code(code: i16, message: Option<&str>) -> Self {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        let irregular = IRREGULAR_CLASSES.iter().find(|(known, _)| *known == code);
        let name = match irregular {
            Some((_, class)) => (*class).to_owned(),
            None => {
                let words = code.name().split('_');
                let capitalized =
                    words.map(|word| word[..1].to_owned() + &word[1..].to_lowercase());
                capitalized.collect::<String>() + "Exception"
            }
        };
        let message = message.filter(|message| !message.is_empty());
        Self::new(
            format!("org.apache.kafka.common.errors.{name}"),
            message.unwrap_or_else(|| code.message()),
        )
    }

    /// The exception of Java's producer and consumer for a topic without permission.
    pub fn unauthorized_topic(topic: &str) -> Self {
        let message = format!("Not authorized to access topics: [{topic}]");
        Self::from_code(ErrorCode::TopicAuthorizationFailed.code(), Some(&message))
    }

    /// The exception of Java's consumer for a group without permission.
    pub fn unauthorized_group(group: &str) -> Self {
        let message = format!("Not authorized to access group: {group}");
        Self::from_code(ErrorCode::GroupAuthorizationFailed.code(), Some(&message))
    }

    /// Returns an error unless `code` stands for success.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        match code {
            0 => Ok(()),
            code => Err(Self::from_code(code, message)),
        }
    }

    /// Creates an exception of another class that has this one as its cause, and so in its message.
    pub fn wrap(&self, class: &'static str) -> Self {
        Self::new(class, self.to_string())
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn class(&self) -> &str {
        &self.class
    }

    /// Whether the exception comes from a failed request, rather than from the setup of the client
    /// or from the tool itself.
    pub fn is_of_request(&self) -> bool {
        self.class.starts_with("org.apache.kafka.common.errors.")
    }

    /// The message that the `main` method of Kafka's tool sees. Java wraps the error of a request
    /// in another exception, so that message includes the class.
    pub fn outer_message(&self) -> String {
        if self.is_of_request() {
            self.to_string()
        } else {
            self.message.clone()
        }
    }

    /// The message, with the class if only Java's stack trace would show what is wrong.
    pub fn summary(&self) -> String {
        if self.class == NO_SUCH_FILE {
            self.to_string()
        } else {
            self.message.clone()
        }
    }

    pub fn is_terse(&self) -> bool {
        self.class == TERSE_EXCEPTION
    }

    /// Whether the exception stands for this error code.
    pub fn is(&self, code: ErrorCode) -> bool {
        self.class == Self::from_code(code.code(), None).class
    }

    /// Whether this is an exception of the parser of options, which means a wrong command line.
    pub fn is_of_option_parser(&self) -> bool {
        self.class.starts_with("joptsimple.")
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if outcome::is_plain() {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.class, self.message)
        }
    }
}

impl std::error::Error for Exception {}

impl From<ClientError> for Exception {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::InvalidAddress { .. } | ClientError::UnknownHost { .. } => Self::new(
                "org.apache.kafka.common.KafkaException",
                "Failed to create new KafkaAdminClient",
            )
            .with_plain_message(error),
            ClientError::UnsupportedApi { api_key, .. } => Self::from_code(
                ErrorCode::UnsupportedVersion.code(),
                Some(&format!("The node does not support {}", api_name(api_key))),
            ),
            // For a script, the cause was logged when the connection failed.
            ClientError::TlsFailed { .. } => Self::new(
                "org.apache.kafka.common.errors.SslAuthenticationException",
                "SSL handshake failed",
            )
            .with_plain_message(error),
            ClientError::LoginFailed { code, message, .. }
            | ClientError::Refused { code, message } => {
                Self::from_code(code.code(), Some(&message))
            }
            ClientError::NotConnected { .. }
            | ClientError::Disconnected { .. }
            | ClientError::TimedOut { .. }
            | ClientError::Malformed { .. }
            | ClientError::NoController
            | ClientError::UnknownBroker { .. } => {
                Self::from_code(ErrorCode::RequestTimedOut.code(), Some(&error.to_string()))
                    .with_plain_message(error.with_advice())
            }
        }
    }
}

/// The name of an API as Kafka's clients print it, such as `ALTER_CLIENT_QUOTAS`.
fn api_name(key: i16) -> String {
    let Ok(api) = ApiKey::try_from(key) else {
        return format!("API {key}");
    };
    let mut name = String::new();
    for letter in format!("{api:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_have_the_names_of_java_classes() {
        let name = |code: ErrorCode| Exception::from_code(code.code(), Some("m")).to_string();
        let package = "org.apache.kafka.common.errors";
        assert_eq!(
            name(ErrorCode::GroupIdNotFound),
            format!("{package}.GroupIdNotFoundException: m")
        );
        assert_eq!(
            name(ErrorCode::TopicAlreadyExists),
            format!("{package}.TopicExistsException: m")
        );
        assert_eq!(api_name(49), "ALTER_CLIENT_QUOTAS");
    }
}
