//! The options of a client metrics subscription: which clients send which metrics (KIP-714).

use super::error::ConfigError;
use super::key::config_keys;
use super::validator::MATCH_KEYS;

config_keys! {
    /// The configuration of a client metrics subscription.
    ClientMetricsConfig, table CLIENT_METRICS_KEYS;

    /// The interval at which clients push their metrics.
    "interval.ms" interval_ms: i32 = "300000", Between(100, 3_600_000), Dynamic;
    /// The clients that push metrics, as `property=pattern` pairs that must all match. Empty means
    /// all clients.
    "match" match_: Vec<String> = "", ClientMatch, Dynamic;
    /// The prefixes of the metrics that clients push; `*` for all, empty for none.
    "metrics" metrics: Vec<String> = "", Any, Dynamic;
}

/// Parses `property=pattern` conditions. `is_valid_pattern` checks a regular expression.
pub fn parse_match(
    items: &[String],
    is_valid_pattern: &dyn Fn(&str) -> bool,
) -> Result<Vec<(String, String)>, ConfigError> {
    items
        .iter()
        .map(|item| parse_condition(item, is_valid_pattern))
        .collect()
}

fn parse_condition(
    item: &str,
    is_valid_pattern: &dyn Fn(&str) -> bool,
) -> Result<(String, String), ConfigError> {
    let parts: Vec<&str> = item.split('=').map(str::trim).collect();
    match parts.as_slice() {
        [key, pattern]
            if MATCH_KEYS.contains(key) && !pattern.is_empty() && is_valid_pattern(pattern) =>
        {
            Ok(((*key).to_owned(), (*pattern).to_owned()))
        }
        _ => Err(ConfigError::invalid_config(format!(
            "Illegal client matching pattern: {item}"
        ))),
    }
}

/// Whether a text looks like a regular expression: brackets are closed, and every repetition has a
/// subject. This check is for code that only stores patterns and does not compile them.
pub fn is_plausible_pattern(pattern: &str) -> bool {
    let mut groups = 0_u32;
    let mut rest = pattern.chars();
    let mut subject = false;
    while let Some(c) = rest.next() {
        let follows = match c {
            '\\' => skip_escape(&mut rest),
            '[' => skip_class(&mut rest),
            '(' => {
                groups += 1;
                subject = false;
                if let Some(special) = rest.as_str().strip_prefix('?') {
                    rest = special.chars();
                }
                continue;
            }
            ')' if groups == 0 => false,
            ')' => {
                groups -= 1;
                true
            }
            '{' => subject && skip_count(&mut rest),
            '*' | '+' | '?' => subject,
            '|' | '^' => {
                subject = false;
                continue;
            }
            _ => true,
        };
        if !follows {
            return false;
        }
        subject = true;
    }
    groups == 0
}

/// Skips what follows a backslash: a character, `p{Name}`, `x{20}`, or a quotation.
fn skip_escape(rest: &mut std::str::Chars<'_>) -> bool {
    let first = rest.next();
    let text = rest.as_str();
    let after = match first {
        Some('Q') => Some(text.split_once(r"\E").map_or("", |(_, after)| after)),
        Some('p' | 'P' | 'x') if text.starts_with('{') => text.split_once('}').map(|it| it.1),
        Some(_) => Some(text),
        None => None,
    };
    after.map(|after| *rest = after.chars()).is_some()
}

/// Skips a character class. A closing bracket at the beginning belongs to the class.
fn skip_class(rest: &mut std::str::Chars<'_>) -> bool {
    let mut first = true;
    while let Some(c) = rest.next() {
        match c {
            '\\' => {
                rest.next();
            }
            '^' if first => continue,
            ']' if !first => return true,
            '[' if !skip_class(rest) => return false,
            _ => {}
        }
        first = false;
    }
    false
}

/// Skips a repetition count: `{3}`, `{3,}` or `{3,5}`.
fn skip_count(rest: &mut std::str::Chars<'_>) -> bool {
    let Some((count, after)) = rest.as_str().split_once('}') else {
        return false;
    };
    let number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let (least, most) = count.split_once(',').unwrap_or((count, ""));
    *rest = after.chars();
    number(least) && (most.is_empty() || number(most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_patterns_are_detected() {
        for good in [
            "a.*", "(?<n>a)", "[a-]b", "[]a]", "a{1,2}", r"\(", "", "a|b", "[^]]", "^a$",
        ] {
            assert!(is_plausible_pattern(good), "{good}");
        }
        for good in [r"\p{Digit}+", r"\x{20}", r"\Q(*\E", r"\Q["] {
            assert!(is_plausible_pattern(good), "{good}");
        }
        for bad in [
            r"\p{Digit",
            r"\Qa\E(",
            "[",
            "a(",
            "a)",
            "*a",
            r"a\",
            "a{1",
            "(*)",
            "a{x}",
        ] {
            assert!(!is_plausible_pattern(bad), "{bad}");
        }
    }
}
