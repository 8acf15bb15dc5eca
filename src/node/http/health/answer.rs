//! The questions of health checks and the text of their answers, for the server and for
//! `barnabas health`.

use std::fmt;

/// The query with which [`Question::CanStop`] accepts losses that no waiting can avoid.
pub const ACCEPT_UNAVOIDABLE: &str = "accept-unavoidable";

/// The query of [`Question::CanShrink`], followed by the lowest broker id to be removed.
pub const FROM_ID: &str = "from-id=";
/// The prefix of the reason that `Question::CanShrink` gives if these brokers have replicas. Any
/// other reason means that this could not be determined.
pub const HAS_REPLICAS: &str = "replicas: ";

/// What a health check asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Question {
    /// The process responds.
    Live,
    /// The node can do its job.
    Ready,
    /// All partitions and the quorum stay available without the node.
    CanStop,
    /// No broker from some id on has replicas.
    #[value(skip)]
    CanShrink,
}

impl Question {
    pub fn path(self) -> &'static str {
        match self {
            Self::Live => "/healthz",
            Self::Ready => "/readyz",
            Self::CanStop => "/can-stop",
            Self::CanShrink => "/can-shrink",
        }
    }

    /// The first line of an answer.
    fn verdict(self, is_yes: bool) -> &'static str {
        match (self, is_yes) {
            (Self::Live, true) => "live",
            (Self::Live, false) => "not live",
            (Self::Ready, true) => "ready",
            (Self::Ready, false) => "not ready",
            (Self::CanStop, true) => "can stop",
            (Self::CanStop, false) => "cannot stop",
            (Self::CanShrink, true) => "can shrink",
            (Self::CanShrink, false) => "cannot shrink",
        }
    }
}

/// Yes or no, with a line for each reason or remark.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    pub question: Question,
    pub is_yes: bool,
    pub lines: Vec<String>,
}

impl Answer {
    /// The answer is yes if there is no reason against it.
    pub fn unless(question: Question, reasons: Vec<String>) -> Self {
        Self {
            question,
            is_yes: reasons.is_empty(),
            lines: reasons,
        }
    }

    /// Reads the body of a response; `None` if it comes from another program.
    pub fn parse(question: Question, text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let first = lines.next()?;
        let mut verdicts = [true, false].into_iter();
        Some(Self {
            question,
            is_yes: verdicts.find(|it| question.verdict(*it) == first)?,
            lines: lines.map(str::to_owned).collect(),
        })
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.question.verdict(self.is_yes))?;
        // A reason may quote another node, whose text must not add lines or reach a terminal.
        let mut lines = self.lines.iter();
        lines.try_for_each(|line| writeln!(f, "{}", line.replace(char::is_control, "?")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_stays_one_line() {
        let text = Answer::unless(Question::Ready, vec!["a\nready\x1b[2J".into()]).to_string();
        assert_eq!(text, "not ready\na?ready?[2J\n");
        let parsed = Answer::parse(Question::Ready, &text).unwrap();
        assert_eq!((parsed.is_yes, parsed.lines.len()), (false, 1));
    }

    #[test]
    fn the_text_of_another_program_or_question_is_no_answer() {
        for text in ["", "OK\n", "live\n", "ready or not\n"] {
            assert_eq!(Answer::parse(Question::Ready, text), None);
        }
    }
}
