//! The findings of a check, their text, their JSON and the exit code. Equal findings of several nodes
//! or topics are one finding with several places.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use serde_json::json;

use barnabas_base::examples::Examples;
use barnabas_base::text::printable;
use barnabas_base::version::RELEASE;

/// The kinds of findings, in the order of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// A node would not start, its file has a mistake, or records or access control would be lost.
    Blocker,
    /// Something could not be read, and may hide a blocker.
    Unchecked,
    /// A node would start, and something would lose its effect.
    Warning,
    Note,
}

impl Severity {
    fn label(self) -> &'static str {
        match self {
            Self::Blocker => "BLOCKER",
            Self::Unchecked => "UNCHECKED",
            Self::Warning => "WARNING",
            Self::Note => "NOTE",
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    severity: Severity,
    problem: String,
    remedy: String,
    /// Whether this blocker is a mistake in an option that a start would only log, and then ignore.
    is_ignored_at_start: bool,
}

/// A problem with its remedy, before it has a severity and a place.
pub(super) struct Problem {
    pub(super) cause: String,
    pub(super) remedy: &'static str,
}

#[derive(Debug)]
struct SeenCluster {
    id: String,
    place: String,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    /// What has been read.
    subjects: Vec<String>,
    /// Whether the same run checks the file of a node.
    pub(super) has_file: bool,
    /// The first cluster that was read.
    cluster: Option<SeenCluster>,
    /// Each finding with the places at which it was found.
    findings: BTreeMap<Finding, Vec<String>>,
}

impl Report {
    /// Records something that was checked, for the lines `Checked:` of the report.
    pub(super) fn add_subject(&mut self, subject: String) {
        if !self.subjects.contains(&subject) {
            self.subjects.push(subject);
        }
    }

    pub(super) fn add(
        &mut self,
        severity: Severity,
        place: &str,
        problem: impl Display,
        remedy: impl Display,
    ) {
        let finding = Finding {
            severity,
            problem: problem.to_string(),
            remedy: remedy.to_string(),
            is_ignored_at_start: false,
        };
        self.add_finding(finding, place);
    }

    /// Adds a mistake in an option with which a node starts all the same. It fails the check like any
    /// blocker, because the option would not have the effect that its author wants.
    pub(super) fn add_ignored_mistake(&mut self, place: &str, problem: impl Display, remedy: &str) {
        let finding = Finding {
            severity: Severity::Blocker,
            problem: problem.to_string(),
            remedy: remedy.to_owned(),
            is_ignored_at_start: true,
        };
        self.add_finding(finding, place);
    }

    fn add_finding(&mut self, finding: Finding, place: &str) {
        let places = self.findings.entry(finding).or_default();
        if places.last().is_none_or(|last| last != place) {
            places.push(place.to_owned());
        }
    }

    /// Adds a finding about a value that a running node does not reveal, so that only its file can
    /// show it. If the same run checks the file of one node, this is only a warning that reminds of
    /// the other files. Otherwise the check is incomplete.
    pub(super) fn add_hidden(&mut self, place: &str, problem: impl Display) {
        let severity = if self.has_file {
            Severity::Warning
        } else {
            Severity::Unchecked
        };
        let remedy = "Run the check on each of these nodes, with --config.";
        self.add(severity, place, problem, remedy);
    }

    /// Records the cluster to which a place belongs. A second cluster id makes the check
    /// incomplete, since parts of two clusters allow no verdict on either.
    pub(super) fn add_cluster_id(&mut self, id: &str, place: &str) {
        let first = self.cluster.get_or_insert_with(|| SeenCluster {
            id: id.to_owned(),
            place: place.to_owned(),
        });
        if first.id != id {
            let problem = format!(
                "the check has read two clusters: {} in {}, and {id} in {place}",
                first.id, first.place
            );
            let remedy = "Name a file and addresses of the same cluster, and check again.";
            self.add(Severity::Unchecked, place, problem, remedy);
        }
    }

    /// The report with all places of each finding. An incomplete check has the verdict `null`.
    pub(super) fn to_json(&self) -> String {
        let findings = self.findings.iter().map(|(finding, places)| {
            json!({
                "severity": finding.severity.label().to_lowercase(),
                "problem": finding.problem,
                "places": places,
                "remedy": finding.remedy,
            })
        });
        let out = json!({
            "release": RELEASE,
            "can_take_over": (self.exit_code() != 2).then(|| self.exit_code() == 0),
            "checked": self.subjects,
            "findings": Vec::from_iter(findings),
        });
        format!("{out:#}\n")
    }

    fn count(&self, severity: Severity) -> usize {
        let findings = self.findings.keys();
        findings.filter(|it| it.severity == severity).count()
    }

    /// The sentence that sums up the findings.
    fn verdict(&self) -> String {
        let prevents_takeover =
            |it: &Finding| it.severity == Severity::Blocker && !it.is_ignored_at_start;
        let has_mistakes = self.findings.keys().any(|it| it.is_ignored_at_start);
        let is_complete = self.count(Severity::Unchecked) == 0;
        if self.findings.keys().any(prevents_takeover) {
            format!("Barnabas {RELEASE} cannot take over.")
        } else if has_mistakes && is_complete {
            format!("Barnabas {RELEASE} would start, but would ignore options that have mistakes.")
        } else if has_mistakes {
            "The options have mistakes, and the check is incomplete.".to_owned()
        } else if is_complete {
            format!("Barnabas {RELEASE} can take over.")
        } else {
            "The check is incomplete.".to_owned()
        }
    }

    /// 1 if there is a blocker. Otherwise it is 2 if the check is incomplete, and else 0.
    pub(super) fn exit_code(&self) -> u8 {
        match (
            self.count(Severity::Blocker),
            self.count(Severity::Unchecked),
        ) {
            (1.., _) => 1,
            (0, 1..) => 2,
            (0, 0) => 0,
        }
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for subject in &self.subjects {
            writeln!(f, "Checked: {}", printable(subject))?;
        }
        for (finding, places) in &self.findings {
            // An operator has to visit every place of a blocker.
            let places = if finding.severity == Severity::Blocker {
                places.join(", ")
            } else {
                Examples::from_iter(places).to_string()
            };
            let label = finding.severity.label();
            writeln!(f, "\n{label}: {}", printable(&finding.problem))?;
            writeln!(f, "  Where: {}", printable(&places))?;
            writeln!(f, "  To do: {}", printable(&finding.remedy))?;
        }
        let verdict = self.verdict();
        let [blockers, unchecked, warnings] =
            [Severity::Blocker, Severity::Unchecked, Severity::Warning].map(|it| self.count(it));
        writeln!(
            f,
            "\n{verdict} Blockers: {blockers}, unchecked: {unchecked}, warnings: {warnings}."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gravest_finding_decides_the_exit_code() {
        let mut report = Report::default();
        for (severity, code, verdict) in [
            (Severity::Note, 0, "can take over."),
            (Severity::Warning, 0, "can take over."),
            (Severity::Unchecked, 2, "is incomplete."),
            (Severity::Blocker, 1, "cannot take over."),
        ] {
            report.add(severity, "here", "a problem", "a remedy");
            assert_eq!(report.exit_code(), code);
            assert!(report.to_string().contains(verdict), "{report}");
        }
    }

    #[test]
    fn a_mistake_that_a_start_ignores_fails_the_check_but_does_not_deny_the_takeover() {
        let mut report = Report::default();
        report.add_ignored_mistake("here", "a misspelling", "correct it");
        for (severity, verdict) in [
            (Severity::Warning, "would start, but would ignore"),
            (
                Severity::Unchecked,
                "mistakes, and the check is incomplete.",
            ),
            (Severity::Blocker, "cannot take over."),
        ] {
            report.add(severity, "here", "a problem", "a remedy");
            assert_eq!(report.exit_code(), 1);
            assert!(report.verdict().contains(verdict), "{report}");
        }
    }

    #[test]
    fn equal_findings_are_joined_and_only_blockers_list_all_places() {
        let mut report = Report::default();
        for place in ["a", "a", "b", "c", "d", "e", "f", "g"] {
            report.add(Severity::Warning, place, "lost", "replace it");
            report.add(Severity::Blocker, place, "refused", "remove it");
        }
        let expected = "\nBLOCKER: refused\n  Where: a, b, c, d, e, f, g\n  To do: remove it\n\
                        \nWARNING: lost\n  Where: a, b, c, d, e and 2 more\n  To do: replace it\n";
        assert!(report.to_string().starts_with(expected), "{report}");
    }

    #[test]
    fn a_name_cannot_forge_a_line() {
        let mut report = Report::default();
        let name = "x\nBLOCKER: \u{1b}[2J";
        report.add_subject(name.to_owned());
        report.add(Severity::Warning, name, name, name);
        let text = report.to_string();
        assert!(
            !text.contains("\nBLOCKER") && !text.contains('\u{1b}'),
            "{text}"
        );
    }
}
