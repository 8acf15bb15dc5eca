//! Maps the distinguished name of a client's certificate to the name of its principal, by the option
//! `ssl.principal.mapping.rules` (`SslPrincipalMapper` in Apache Kafka).
//!
//! Patterns are matched in linear time, because clients choose the names in their certificates. The
//! engine therefore has no look-around and no back references.

use regex_lite::{Captures, Regex};

use barnabas_base::java_regex;

/// The rules of one listener. The first one that matches applies.
#[derive(Debug)]
pub(super) struct MappingRules {
    rules: Vec<Rule>,
    text: String,
}

#[derive(Debug)]
enum Rule {
    /// The name stays as it is.
    Default,
    Replace(Replacement),
}

#[derive(Debug)]
struct Replacement {
    /// The pattern as it is written, which is replaced wherever it occurs.
    pattern: Regex,
    /// The same pattern for a whole name, which decides whether the rule applies.
    whole: Regex,
    template: String,
    case: Option<Case>,
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Lower,
    Upper,
}

/// Why rules cannot be parsed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRule {
    #[error("Invalid rule: `{rule}`, unmatched substring: `{rest}`")]
    Syntax { rule: String, rest: String },
    #[error("the pattern `{pattern}` is invalid or not supported: {why}")]
    Pattern { pattern: String, why: String },
}

/// No rule gives a name to the owner of a certificate, so the client is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("No rules apply to {name}, rules [{rules}]")]
pub struct NoMatchingRule {
    name: String,
    rules: String,
}

impl MappingRules {
    pub(super) fn parse(text: &str) -> Result<Self, InvalidRule> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = split_rule(rest)?;
            rules.extend(rule);
            rest = after;
        }
        Ok(Self {
            rules,
            text: text.trim().to_owned(),
        })
    }

    /// The name of the principal for a distinguished name.
    pub(super) fn apply(&self, name: &str) -> Result<String, NoMatchingRule> {
        let apply = |rule: &Rule| match rule {
            Rule::Default => Some(Some(name.to_owned())),
            Rule::Replace(replacement) => {
                let applies = replacement.whole.is_match(name);
                applies.then(|| replacement.apply(name))
            }
        };
        self.rules
            .iter()
            .find_map(apply)
            .flatten()
            .ok_or_else(|| NoMatchingRule {
                name: without_control_characters(name),
                rules: self.text.clone(),
            })
    }
}

/// Escapes the control characters in a name for the log. Backslashes stay as they are, since
/// operators copy the name into rules.
fn without_control_characters(name: &str) -> String {
    let escape = |c: char| {
        if c.is_control() {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    };
    name.chars().map(escape).collect()
}

/// Splits the first rule off a list. Empty rules are skipped.
fn split_rule(text: &str) -> Result<(Option<Rule>, &str), InvalidRule> {
    if let Some(after) = text.strip_prefix("DEFAULT").and_then(skip_comma) {
        return Ok((Some(Rule::Default), after));
    }
    let Some(RuleText {
        pattern,
        template,
        after,
    }) = split_replacement(text)
    else {
        let (rule, after) = split_at_comma(text);
        return match rule {
            "" => Ok((None, after)),
            rule => Err(syntax_error(
                rule,
                rule.strip_prefix("DEFAULT").unwrap_or(rule),
            )),
        };
    };
    let (case, after) = match after.chars().next() {
        Some('L') => (Some(Case::Lower), after.get(1..).unwrap_or_default()),
        Some('U') => (Some(Case::Upper), after.get(1..).unwrap_or_default()),
        _ => (None, after),
    };
    let (unexpected, after) = split_at_comma(after);
    if !unexpected.is_empty() {
        let end = text.len() - after.len();
        let rule = text.get(..end).unwrap_or(text).trim_end_matches([',', ' ']);
        return Err(syntax_error(rule, unexpected));
    }
    let invalid = |why: &dyn std::error::Error| InvalidRule::Pattern {
        pattern: pattern.to_owned(),
        why: why.to_string(),
    };
    let translated = java_regex::translate(pattern).map_err(|why| invalid(&why))?;
    let compile = |regex: &str| Regex::new(regex).map_err(|why| invalid(&why));
    let replacement = Replacement {
        pattern: compile(&translated)?,
        whole: compile(&format!(r"\A(?:{translated})\z"))?,
        template: template.to_owned(),
        case,
    };
    Ok((Some(Rule::Replace(replacement)), after))
}

/// The parts of a text that begins with `RULE:pattern/template/`.
struct RuleText<'a> {
    pattern: &'a str,
    template: &'a str,
    /// The text after the second slash.
    after: &'a str,
}

fn split_replacement(text: &str) -> Option<RuleText<'_>> {
    let (pattern, after) = split_at_slash(text.strip_prefix("RULE:")?)?;
    let (template, after) = split_at_slash(after)?;
    Some(RuleText {
        pattern,
        template,
        after,
    })
}

/// Splits at the first slash that has no backslash before it.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        if c == '/' && !escaped {
            return Some((text.get(..at)?, text.get(at + 1..)?));
        }
        escaped = c == '\\' && !escaped;
    }
    None
}

fn split_at_comma(text: &str) -> (&str, &str) {
    let (rule, after) = text.split_once(',').unwrap_or((text, ""));
    (rule.trim_end(), after.trim_start())
}

/// Skips the comma that ends a rule. Returns `None` if other text precedes that comma.
fn skip_comma(text: &str) -> Option<&str> {
    match split_at_comma(text) {
        ("", after) => Some(after),
        _ => None,
    }
}

fn syntax_error(rule: &str, rest: &str) -> InvalidRule {
    InvalidRule::Syntax {
        rule: rule.to_owned(),
        rest: rest.to_owned(),
    }
}

impl Replacement {
    /// The new name; `None` if the template has an invalid reference, with which Kafka fails too.
    fn apply(&self, name: &str) -> Option<String> {
        let mut replaced = String::with_capacity(name.len());
        let mut copied = 0;
        let mut from = 0;
        // Java also replaces an empty match that begins where the previous match ends, which the
        // iterator of the regex crate skips.
        while let Some(found) = self.pattern.captures_at(name, from) {
            let all = found.get(0)?;
            replaced.push_str(name.get(copied..all.start())?);
            expand(&self.template, &self.pattern, &found, &mut replaced)?;
            copied = all.end();
            // After an empty match, the search moves on by one character.
            from = if all.is_empty() {
                all.end()
                    + name
                        .get(all.end()..)?
                        .chars()
                        .next()
                        .map_or(1, char::len_utf8)
            } else {
                all.end()
            };
            if from > name.len() {
                break;
            }
        }
        replaced.push_str(name.get(copied..)?);
        Some(match self.case {
            None => replaced,
            Some(Case::Lower) => replaced.to_lowercase(),
            Some(Case::Upper) => replaced.to_uppercase(),
        })
    }
}

/// Appends the template to `text`, with its references to groups replaced. A backslash escapes one
/// character. A number for which the pattern has no group stays as it is; if the pattern has no
/// groups at all, that is an error.
fn expand(template: &str, pattern: &Regex, found: &Captures<'_>, text: &mut String) -> Option<()> {
    let groups = found.len() - 1;
    let mut rest = template.chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' => text.push(rest.next()?),
            '$' if rest.as_str().starts_with('{') => {
                let (name, after) = rest.as_str().get(1..)?.split_once('}')?;
                let number = pattern.capture_names().position(|it| it == Some(name))?;
                text.push_str(found.get(number).map_or("", |group| group.as_str()));
                rest = after.chars();
            }
            '$' => {
                let digits = rest.as_str();
                let length = digits.bytes().take_while(u8::is_ascii_digit).count();
                // `$12` is group 1 and the digit 2 if there are fewer than 12 groups.
                let group = (1..=length.min(4)).rev().find_map(|length| {
                    let number: usize = digits.get(..length)?.parse().ok()?;
                    (number <= groups).then_some((number, length))
                });
                match group {
                    Some((number, length)) => {
                        text.push_str(found.get(number).map_or("", |group| group.as_str()));
                        rest = digits.get(length..).unwrap_or_default().chars();
                    }
                    None if groups > 0 && length > 0 => text.push('$'),
                    None => return None,
                }
            }
            _ => text.push(c),
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_security::fuzz;

    fn map(rules: &str, name: &str) -> Result<String, NoMatchingRule> {
        MappingRules::parse(rules).unwrap().apply(name)
    }

    #[test]
    fn the_first_matching_rule_applies() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, \
                     RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                     RULE:^cn=(.*?),ou=(.*?),dc=(.*?),dc=(.*?)$/$1@$2/U, \
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT";
        for (name, expected) in [
            ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "Duke"),
            ("CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "duke@sme"),
            ("cn=duke,ou=sme,dc=mycp,dc=com", "DUKE@SME"),
            ("cN=duke,OU=JavaSoft,O=Sun Microsystems", "DUKE"),
            (
                "OU=JavaSoft,O=Sun Microsystems,C=US",
                "OU=JavaSoft,O=Sun Microsystems,C=US",
            ),
        ] {
            assert_eq!(map(rules, name).as_deref(), Ok(expected), "{name}");
        }
    }

    #[test]
    fn a_name_without_rule_is_refused() {
        let refused = map("RULE:^CN=x$/y/", "CN=a").unwrap_err();
        assert_eq!(
            refused.to_string(),
            "No rules apply to CN=a, rules [RULE:^CN=x$/y/]"
        );
        assert_eq!(
            map("", "CN=a\\,\n\x1b").unwrap_err().to_string(),
            r"No rules apply to CN=a\,\n\u{1b}, rules []"
        );
    }

    #[test]
    fn patterns_that_the_engine_lacks_are_refused_with_the_reason() {
        for (pattern, why) in [
            (r"CN=(\p{L}+)", r"the class \p{L} is unknown or needs"),
            (r"CN=(\pL+)", r"the class \p{L} is unknown or needs"),
            ("CN=([a-z&&[^b]]+)", "an intersection"),
            ("CN=([a[^b]]+)", "a negated class within a class"),
            (r"CN=(.)\1", "backreferences are not supported"),
            ("(?!CN=a).*", "look-around is not supported"),
        ] {
            let refused = MappingRules::parse(&format!("RULE:{pattern}/x/")).unwrap_err();
            assert!(refused.to_string().contains(why), "{refused}");
        }
    }

    #[test]
    fn errors_have_the_text_of_kafka() {
        for (rules, why) in [
            (
                "DEFAULTx",
                "Invalid rule: `DEFAULTx`, unmatched substring: `x`",
            ),
            (
                "RULE:^CN=(.*?)$/$1",
                "Invalid rule: `RULE:^CN=(.*?)$/$1`, unmatched substring: `RULE:^CN=(.*?)$/$1`",
            ),
            (
                "DEFAULT, RULE:a/b/Lx , DEFAULT",
                "Invalid rule: `RULE:a/b/Lx`, unmatched substring: `x`",
            ),
        ] {
            assert_eq!(MappingRules::parse(rules).unwrap_err().to_string(), why);
        }
    }

    /// Each line has rules, a distinguished name, and the result of Kafka 4.1.2: a name, no name, or
    /// the error for the rules.
    #[test]
    fn results_equal_those_of_kafka() {
        for line in include_str!("testdata/mapping-rules.tsv").lines() {
            let fields: Vec<&str> = line.split('\t').collect();
            let [rules, name, result, value] = fields[..] else {
                panic!("{line}");
            };
            let ours = match MappingRules::parse(rules) {
                Ok(rules) => rules
                    .apply(name)
                    .map_or(("none", String::new()), |name| ("ok", name)),
                Err(InvalidRule::Pattern { .. }) => ("bad", "pattern".to_owned()),
                Err(why) => ("bad", why.to_string()),
            };
            assert_eq!(ours, (result, value.to_owned()), "{line}");
        }
    }

    #[test]
    fn fuzz_rules_and_names() {
        const WORDS: &[&str] = &[
            ",",
            "=",
            "\\",
            "/",
            "$1",
            "$9",
            "(",
            ")",
            "[",
            "]",
            "*",
            "?",
            "|",
            "-",
            "^",
            "é",
            "CN=",
            "RULE:",
            "DEFAULT",
            r"\Q",
            r"\E",
            r"\w",
            r"\p{Alnum}",
            "&&",
        ];
        let lines = include_str!("testdata/mapping-rules.tsv").lines();
        let samples: Vec<Vec<&str>> = lines.map(|line| line.split('\t').collect()).collect();
        fuzz::run(3000, |rng| {
            let sample = fuzz::pick(rng, &samples);
            // Operators write rules and clients choose names, so a case mutates one of the two.
            let (rules, name) = if rng.chance_one_in(2) {
                (fuzz::mutate_text(rng, sample[0], WORDS), sample[1].into())
            } else {
                (sample[0].into(), fuzz::mutate_text(rng, sample[1], WORDS))
            };
            // The work grows with the square of a rule's groups, which only its operator can add.
            if rules.len() <= 1000
                && let Ok(rules) = MappingRules::parse(&rules)
            {
                let _ = rules.apply(&name);
            }
        });
    }
}
