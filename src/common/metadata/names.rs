//! Validation of topic names (org.apache.kafka.common.internals.Topic).

use barnabas_protocol::error::{ErrorCode, Refusal};

/// The internal topic with the state of consumer groups.
pub const GROUP_METADATA_TOPIC: &str = "__consumer_offsets";
/// The internal topic with the state of transactions.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The internal topic with the state of share groups.
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";
/// The list of the segments in remote storage.
pub const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";
/// The topic of the schema registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";
/// The name of the metadata log, which is not an ordinary topic.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

pub const NAME_LENGTH_MAX: usize = 249;

/// Returns Kafka's error for an invalid topic name.
pub fn validate_topic_name(name: &str) -> Result<(), Refusal> {
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        // Kafka counts UTF-16 code units here, before it rejects names that are not ASCII.
        _ if name.encode_utf16().count() > NAME_LENGTH_MAX => {
            format!(
                "the length of '{name}' is longer than the max allowed length {NAME_LENGTH_MAX}"
            )
        }
        _ if !name.chars().all(is_allowed_char) => format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        ),
        _ => return Ok(()),
    };
    let message = format!("Topic name is invalid: {reason}");
    Err(Refusal::new(ErrorCode::InvalidTopicException, message))
}

/// The name of a topic in metrics, in which '.' is replaced by '_'. Returns `None` for a name with
/// neither character, which cannot collide with another one.
pub fn colliding_metric_name(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

fn is_allowed_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_topic_names_get_kafkas_error_texts() {
        let message = |name: &str| {
            let refusal = validate_topic_name(name).unwrap_err();
            refusal.message_or_default().to_owned()
        };
        assert_eq!(
            message(""),
            "Topic name is invalid: the empty string is not allowed"
        );
        assert_eq!(message("."), "Topic name is invalid: '.' is not allowed");
        assert_eq!(
            message("a b"),
            "Topic name is invalid: 'a b' contains one or more characters other than ASCII \
             alphanumerics, '.', '_' and '-'"
        );
        assert!(message(&"x".repeat(250)).ends_with("is longer than the max allowed length 249"));
        assert_eq!(validate_topic_name(&"x".repeat(249)), Ok(()));
    }

    #[test]
    fn dots_and_underscores_give_the_same_metric_name() {
        assert_eq!(colliding_metric_name("a.b").as_deref(), Some("a_b"));
        assert_eq!(colliding_metric_name("a_b").as_deref(), Some("a_b"));
        assert_eq!(colliding_metric_name("a-b"), None);
    }
}
