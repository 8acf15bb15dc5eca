//! The state of one comparison of a reader's schema with a writer's: where it is, what it has found,
//! and which pairs of parts it has seen.
//!
//! Schemas can be recursive. A pair that is being compared counts as compatible when it is met again.
//! If it then fails, whatever was found compatible meanwhile is forgotten.

use std::collections::{HashMap, HashSet};
use std::fmt::{Display, Write};

use crate::limits::{Budget, Invalid, deeper, shortened};

/// The most problems that one comparison reports.
const PROBLEMS_MAX: usize = 100;

/// The result of a step of a comparison. It is an error only if a limit was exceeded;
/// incompatibilities are collected in the `Comparison`.
pub(crate) type Compared = Result<(), Invalid>;
/// The addresses of a reader's and a writer's part.
type Pair = (usize, usize);

pub(crate) struct Comparison<'a> {
    pub(crate) budget: &'a Budget,
    /// What the reader and the writer are called: "new" and "old", or the reverse.
    roles: [&'static str; 2],
    /// The position within the schemas, for messages.
    path: String,
    depth: usize,
    problems: Vec<String>,
    /// The number of broken rules, including those that are not reported in `problems`.
    failures: usize,
    /// Whether this is inside `would_pass`, which needs only the verdict and no messages.
    is_trial: bool,
    /// The pairs that were found compatible, or are being compared.
    compatible: HashSet<Pair>,
    /// The same pairs in the order of insertion, so that a failure can remove those that were added
    /// after it began.
    compatible_in_order: Vec<Pair>,
    /// Each failed pair, and whether its problems are reported.
    failed: HashMap<Pair, bool>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(roles: [&'static str; 2], budget: &'a Budget) -> Self {
        Self {
            budget,
            roles,
            path: String::new(),
            depth: 0,
            problems: Vec::new(),
            failures: 0,
            is_trial: false,
            compatible: HashSet::new(),
            compatible_in_order: Vec::new(),
            failed: HashMap::new(),
        }
    }

    pub(crate) fn into_problems(self) -> Vec<String> {
        self.problems
    }

    pub(crate) fn is_trial(&self) -> bool {
        self.is_trial
    }

    /// Notes a broken rule. In `description`, READER, WRITER, PATH and DETAIL are filled in.
    pub(crate) fn fail(&mut self, rule: &str, description: &str, detail: &dyn Display) {
        self.failures += 1;
        if self.is_trial || self.problems.len() >= PROBLEMS_MAX {
            return;
        }
        let path = if self.path.is_empty() {
            "/"
        } else {
            &self.path
        };
        let mut text = String::new();
        for word in description.split_inclusive(|it: char| !it.is_ascii_alphabetic()) {
            let (word, end) = word.split_at(
                word.trim_end_matches(|it: char| !it.is_ascii_alphabetic())
                    .len(),
            );
            let _ = match word {
                "READER" => write!(text, "the {} schema{end}", self.roles[0]),
                "WRITER" => write!(text, "the {} schema{end}", self.roles[1]),
                "PATH" => write!(text, "path '{}'{end}", shortened(path)),
                "DETAIL" => write!(text, "{}{end}", shortened(&detail.to_string())),
                _ => write!(text, "{word}{end}"),
            };
        }
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        self.problems
            .push(format!("{{errorType:'{rule}', description:'{text}'}}"));
    }

    /// Notes a broken rule at `part` below the current path.
    pub(crate) fn fail_at(&mut self, part: &str, rule: &str, description: &str) -> Compared {
        self.at(&part, |it| {
            it.fail(rule, description, &"");
            Ok(())
        })
    }

    /// Runs `compare` with `part` appended to the path.
    pub(crate) fn at(
        &mut self,
        part: &dyn Display,
        compare: impl FnOnce(&mut Self) -> Compared,
    ) -> Compared {
        let length = self.path.len();
        if !self.is_trial {
            let _ = write!(self.path, "/{part}");
        }
        self.budget.spend_on(&self.path[length..])?;
        compare(self)?;
        self.path.truncate(length);
        Ok(())
    }

    pub(crate) fn begin_path(&mut self, start: &str) {
        start.clone_into(&mut self.path);
    }

    /// Compares, reports what fails, and returns whether nothing has.
    pub(crate) fn passes(
        &mut self,
        compare: impl FnOnce(&mut Self) -> Compared,
    ) -> Result<bool, Invalid> {
        let before = self.failures;
        compare(self)?;
        Ok(self.failures == before)
    }

    /// Returns whether a comparison passes, without reporting its failures and without an effect on
    /// the verdict.
    pub(crate) fn would_pass(
        &mut self,
        compare: impl FnOnce(&mut Self) -> Compared,
    ) -> Result<bool, Invalid> {
        let before = (self.failures, std::mem::replace(&mut self.is_trial, true));
        let passes = self.passes(compare);
        (self.failures, self.is_trial) = before;
        passes
    }

    /// Runs `compare` for two parts, unless their verdict is known. A pair that has failed only in
    /// a trial is compared again, so that its problems are reported.
    pub(crate) fn once<T>(
        &mut self,
        (reader, writer): (&T, &T),
        compare: impl FnOnce(&mut Self) -> Compared,
    ) -> Compared {
        let pair = (
            std::ptr::from_ref(reader).addr(),
            std::ptr::from_ref(writer).addr(),
        );
        self.budget.spend(8)?;
        if self
            .failed
            .get(&pair)
            .is_some_and(|is_reported| *is_reported || self.is_trial)
        {
            self.failures += 1;
            return Ok(());
        }
        if !self.compatible.insert(pair) {
            return Ok(());
        }
        let known = self.compatible_in_order.len();
        self.compatible_in_order.push(pair);
        if !self.passes(|it| it.nested(compare))? {
            for pair in self.compatible_in_order.drain(known..) {
                self.compatible.remove(&pair);
            }
            self.failed.insert(pair, !self.is_trial);
        }
        Ok(())
    }

    /// Runs `compare` one level deeper. Every recursion goes through here, so that its depth is
    /// limited.
    pub(crate) fn nested(&mut self, compare: impl FnOnce(&mut Self) -> Compared) -> Compared {
        self.budget.spend(1)?;
        self.depth = deeper(self.depth)?;
        compare(self)?;
        self.depth -= 1;
        Ok(())
    }
}
