//! What a mirror copies, and how.

use std::sync::Arc;
use std::time::Duration;

use barnabas_base::re2::TopicRegex;
use barnabas_client::ClusterOptions;
use barnabas_metadata::names::SCHEMAS_TOPIC;

#[derive(Clone)]
pub struct Settings {
    pub source: ClusterOptions,
    pub target: ClusterOptions,
    pub topics: Selection,
    pub groups: Selection,
    /// For new topics; `None` takes that of the source or three, as far as the target has brokers.
    pub replication_factor: Option<i16>,
    /// Options that all copies get in place of those of their sources.
    pub topic_options: Vec<(String, String)>,
    /// The most bytes that are read from the source in a second.
    pub bytes_per_second: Option<u64>,
    /// Whether a topic gets no records before [`crate::MirrorHandle::acls_compared`] has named it.
    pub waits_for_acls: bool,
    /// The pause between two looks at topics and groups.
    pub interval: Duration,
}

/// Options and unchanged offsets are compared once in this many intervals.
pub(crate) const INTERVALS_PER_REFRESH: u32 = 15;

/// Selects topics or groups by their names.
#[derive(Clone)]
pub struct Selection {
    /// `None` stands for all names.
    included: Option<Arc<[Pattern]>>,
    excluded: Arc<[Pattern]>,
}

struct Pattern {
    text: String,
    /// `None` for a valid name of a topic, whose dots stand for themselves.
    regex: Option<TopicRegex>,
}

impl Selection {
    pub fn all() -> Self {
        Self {
            included: None,
            excluded: Arc::default(),
        }
    }

    /// Takes names, and regular expressions for whole names. An empty `included` stands for all names.
    pub fn new(included: &[String], excluded: &[String]) -> Result<Self, String> {
        Ok(Self {
            included: Some(compile(included)?).filter(|it| !it.is_empty()),
            excluded: compile(excluded)?,
        })
    }

    pub fn contains(&self, name: &str) -> bool {
        let matches = |patterns: &[Pattern]| patterns.iter().any(|it| it.matches(name));
        self.included.as_deref().is_none_or(matches) && !matches(&self.excluded)
    }

    /// Like [`Self::contains`], without the topics in which brokers and registries keep their state.
    pub fn contains_topic(&self, name: &str) -> bool {
        let is_internal = name.starts_with("__")
            || (name == SCHEMAS_TOPIC && !self.literal_names().any(|it| it == name));
        !is_internal && self.contains(name)
    }

    /// For each included regular expression, a text with which all its names begin.
    pub(crate) fn prefixes(&self) -> Vec<String> {
        let is_total = |it: &Pattern| [".*", ".+"].contains(&it.text.as_str());
        if self.excluded.iter().any(is_total) {
            return Vec::new();
        }
        let Some(included) = &self.included else {
            return vec![String::new()];
        };
        let regexes = included.iter().filter(|it| it.regex.is_some());
        regexes.map(|it| literal_prefix(&it.text)).collect()
    }

    /// The included patterns that are valid names of topics themselves.
    pub(crate) fn literal_names(&self) -> impl Iterator<Item = &str> {
        let patterns = self.included.iter().flat_map(|it| it.iter());
        let names = patterns.filter(|it| it.regex.is_none());
        names
            .map(|it| it.text.as_str())
            .filter(|it| self.contains(it))
    }
}

fn compile(texts: &[String]) -> Result<Arc<[Pattern]>, String> {
    texts.iter().map(|it| Pattern::compile(it.trim())).collect()
}

/// The plain characters at the start of a regular expression, which every match has too.
fn literal_prefix(regex: &str) -> String {
    let mut prefix = String::new();
    if regex.contains('|') {
        return prefix;
    }
    let mut rest = regex.chars().peekable();
    while let Some(next) = rest.next() {
        match next {
            '\\' if rest.next_if_eq(&'.').is_some() => prefix.push('.'),
            _ if next.is_alphanumeric() || "_-".contains(next) => prefix.push(next),
            // These make the character before them optional.
            '?' | '*' | '{' => {
                prefix.pop();
                break;
            }
            _ => break,
        }
    }
    prefix
}

impl Pattern {
    fn compile(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("a pattern is empty".to_owned());
        }
        let is_name = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let advice = if text.starts_with('*') {
            "; write .* for any text"
        } else {
            ""
        };
        let regex = (!is_name).then(|| TopicRegex::compile(text)).transpose();
        Ok(Self {
            regex: regex
                .map_err(|why| format!("{text} is no regular expression ({}){advice}", why.0))?,
            text: text.to_owned(),
        })
    }

    fn matches(&self, name: &str) -> bool {
        self.regex
            .as_ref()
            .map_or(self.text == name, |it| it.matches(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(included: &[&str], excluded: &[&str]) -> Selection {
        let owned = |texts: &[&str]| Vec::from_iter(texts.iter().map(|it| (*it).to_owned()));
        Selection::new(&owned(included), &owned(excluded)).unwrap()
    }

    #[test]
    fn patterns_match_whole_names_and_exclusions_win() {
        let chosen = selection(&["orders", "pay.*"], &[".*-test"]);
        assert!(chosen.contains("orders") && chosen.contains("payments"));
        assert!(!chosen.contains("orders-2") && !chosen.contains("pay-test"));
    }

    #[test]
    fn the_prefix_of_a_pattern_is_what_all_its_names_begin_with() {
        let patterns = [
            "app-.*",
            r"shop\.[a-z]+",
            "apps?-1",
            "a|b",
            "(?i)app",
            "plain",
        ];
        let prefixes = selection(&patterns, &[".*test.*"]).prefixes();
        assert_eq!(prefixes, ["app-", "shop.", "app", "", ""]);
        assert_eq!(selection(&[], &[]).prefixes(), [""]);
        assert!(selection(&patterns, &[".*"]).prefixes().is_empty());
    }

    #[test]
    fn a_dot_in_a_plain_name_is_a_dot() {
        let chosen = selection(&["pay.eu"], &[]);
        assert!(chosen.contains("pay.eu") && !chosen.contains("pay-eu"));
    }

    #[test]
    fn internal_topics_are_left_out_and_the_schemas_need_their_name() {
        let all = selection(&[".*", "__consumer_offsets"], &[]);
        assert!(all.contains_topic("_private"));
        assert!(!all.contains_topic("__consumer_offsets") && !all.contains_topic("_schemas"));
        assert!(selection(&["_schemas"], &[]).contains_topic("_schemas"));
    }
}
