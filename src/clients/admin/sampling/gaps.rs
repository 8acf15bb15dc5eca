//! The gaps of a sample: what it lacks and why, with one printable line for each reason.

use std::collections::{BTreeMap, BTreeSet};

use barnabas_base::text::printable;
use barnabas_protocol::error::ErrorCode;

/// The number of names in a line.
const NAMES_MAX: usize = 3;

/// Each reason with the names of what it concerns.
#[derive(Clone, Debug, Default)]
pub struct Gaps(BTreeMap<String, BTreeSet<String>>);

impl Gaps {
    pub fn add(&mut self, reason: &str, name: &str) {
        let names = self.0.entry(reason.to_owned()).or_default();
        names.insert(name.to_owned());
    }

    /// Records that an error code has left `subject` unknown, or the permission that is missing.
    pub(super) fn add_error(&mut self, subject: Subject, code: ErrorCode, name: &str) {
        let (unknown, permission) = subject.unknown_and_permission();
        if code == ErrorCode::ClusterAuthorizationFailed {
            let reason = "no permission Describe on the cluster: bytes and reassignments unknown";
            self.0.entry(reason.to_owned()).or_default();
        } else if matches!(
            code,
            ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed
        ) {
            self.add(
                &format!("{unknown} unknown, no permission {permission}"),
                name,
            );
        } else {
            self.add(&format!("{unknown} unknown, {}", code.name()), name);
        }
    }

    /// The lines, which are safe to print.
    pub fn lines(&self) -> Vec<String> {
        self.0
            .iter()
            .map(|(reason, names)| line(reason, names))
            .collect()
    }
}

/// A reason with the first few of the names to which it applies.
fn line(reason: &str, names: &BTreeSet<String>) -> String {
    let first: Vec<String> = names
        .iter()
        .take(NAMES_MAX)
        .map(|it| printable(it))
        .collect();
    match names.len() - first.len() {
        _ if names.is_empty() => reason.to_owned(),
        0 => format!("{reason}: {}", first.join(", ")),
        more => format!("{reason}: {} and {more} more", first.join(", ")),
    }
}

/// What a request reads.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    Partitions,
    Options,
    Offsets,
    Sizes,
    Groups,
    Lag,
    Reassignments,
    Batches,
}

impl Subject {
    /// What a message calls the missing data, and the permission that is needed to read it.
    fn unknown_and_permission(self) -> (&'static str, &'static str) {
        match self {
            Self::Partitions => ("partitions", "Describe on topic"),
            Self::Options => ("minimum ISR and retention", "DescribeConfigs on topic"),
            Self::Offsets => ("offsets", "Describe on topic"),
            Self::Sizes => ("sizes", "Describe on the cluster"),
            Self::Groups => ("groups", "Describe on the cluster"),
            Self::Lag => ("lag", "Describe on group"),
            Self::Reassignments => ("reassignments", "Describe on the cluster"),
            Self::Batches => ("record size", "Read on topic"),
        }
    }
}
