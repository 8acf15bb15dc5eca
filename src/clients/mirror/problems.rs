//! What is wrong with topics, as sentences for the operator.

use std::collections::BTreeMap;

use barnabas_protocol::error::Refusal;

/// The problems that one message or one round of the log names.
pub(crate) const NAMED_PROBLEMS_MAX: usize = 20;

/// One problem for each topic, by its name.
pub type Problems = BTreeMap<String, String>;

pub(crate) fn describe(problems: &Problems) -> Vec<String> {
    let named = problems.iter().take(NAMED_PROBLEMS_MAX);
    let mut lines = Vec::from_iter(named.map(|(name, why)| format!("the topic {name}: {why}")));
    if problems.len() > NAMED_PROBLEMS_MAX {
        lines.push(format!(
            "{} more topics have problems",
            problems.len() - NAMED_PROBLEMS_MAX
        ));
    }
    lines
}

pub(crate) fn fail_on(problems: &Problems) -> Result<(), String> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(describe(problems).join("\n"))
}

pub(crate) fn refused(what: &str, why: &Refusal) -> String {
    format!("{what}: {} ({})", why.message_or_default(), why.code.name())
}
