//! Names in requests, and the regular expressions with which options select topics.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use regex_lite::Regex;

use barnabas_command::exception::Exception;

/// A string for a request.
pub(super) fn string(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The name of a topic for a request.
pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(string(name))
}

/// The regular expression of a list of topics, in which commas separate alternatives.
pub(super) fn topic_filter(text: &str) -> Result<Regex, Exception> {
    let pattern = text.trim().replace(',', "|").replace(' ', "");
    let pattern = pattern
        .trim_start_matches(['"', '\''])
        .trim_end_matches(['"', '\'']);
    Regex::new(&format!("^(?:{pattern})$")).map_err(|_| {
        Exception::new(
            "java.lang.RuntimeException",
            format!("{pattern} is an invalid regex."),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_matches_whole_names_of_a_list() {
        let filter = topic_filter(" 'a, b.*'").unwrap();
        let matching = ["a", "b", "bc", "ab", "c"].map(|name| filter.is_match(name));
        assert_eq!(matching, [true, true, true, false, false]);
        let error = topic_filter("(").unwrap_err();
        assert_eq!(error.message(), "( is an invalid regex.");
    }
}
