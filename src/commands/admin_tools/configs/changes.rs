//! The values that `--add-config`, `--add-config-file` and `--delete-config` set and remove.

use std::collections::BTreeMap;

use super::failure::Failure;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::session::ClientProperties;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) set: BTreeMap<String, String>,
    pub(super) removed: Vec<String>,
}

impl Changes {
    /// Returns an error if the options name no change or contradict each other.
    pub(super) fn check_options(options: &Options) -> Result<(), Failure> {
        let list = options.has("add-config");
        let file = options.has("add-config-file");
        if list && file {
            return Err(Failure::invalid(
                "Only one of --add-config or --add-config-file must be specified",
            ));
        }
        if !list && !file && !options.has("delete-config") {
            return Err(Failure::invalid(
                "At least one of --add-config, --add-config-file, or --delete-config must be \
                 specified with --alter",
            ));
        }
        Ok(())
    }

    /// The names of all values that are set or removed.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.set.keys().chain(&self.removed).map(String::as_str)
    }

    pub(super) fn parse(options: &Options) -> Result<Self, Failure> {
        let file = options.value("add-config-file");
        let set = ClientProperties::read(file)?.into_map();
        let mut set: BTreeMap<_, _> = set.into_iter().collect();
        if let Some(list) = options.value("add-config") {
            set.extend(parse_list(list)?);
        }
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '$');
        if let Some(key) = set.keys().find(|key| !key.chars().all(is_allowed)) {
            return Err(Failure::invalid(format!(
                "Invalid character found for config key: {key}"
            )));
        }
        let removed = options.values("delete-config");
        let removed = removed.flat_map(|list| list.split(','));
        let removed = removed.filter(|name| !name.is_empty());
        Ok(Self {
            set,
            removed: removed.map(|name| name.trim().to_owned()).collect(),
        })
    }
}

/// Parses `k1=v1,k2=[v1,v2]`.
fn parse_list(list: &str) -> Result<Vec<(String, String)>, Failure> {
    let mut pairs = split_outside_brackets(list, ',');
    // Trailing commas are ignored, as by Java's `String.split`.
    while pairs.last().is_some_and(|pair| pair.is_empty()) && pairs.len() > 1 {
        pairs.pop();
    }
    pairs.into_iter().map(parse_pair).collect()
}

fn parse_pair(pair: &str) -> Result<(String, String), Failure> {
    match split_outside_brackets(pair, '=')[..] {
        [key, value] => Ok((
            key.trim().to_owned(),
            value.replace(['[', ']'], "").trim().to_owned(),
        )),
        _ => Err(Failure::invalid(
            "requirement failed: Invalid entity config: all configs to be added must be in the \
             format \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.",
        )),
    }
}

/// Splits at each `separator` that is not inside square brackets.
fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in text.match_indices(separator) {
        let rest = &text[at + 1..];
        let is_inside = rest
            .split_once(']')
            .is_some_and(|(before, _)| !before.contains('['));
        if !is_inside {
            parts.push(&text[start..at]);
            start = at + 1;
        }
    }
    parts.push(&text[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_enclose_commas_and_equals_signs() {
        let parse = |list| parse_list(list).ok();
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(
            parse("a=1, b = [x,y=z],c="),
            Some(vec![pair("a", "1"), pair("b", "x,y=z"), pair("c", "")])
        );
        assert_eq!(parse("a=1,"), Some(vec![pair("a", "1")]));
        assert!(parse("a").is_none() && parse("a=b=c").is_none() && parse("").is_none());
    }
}
