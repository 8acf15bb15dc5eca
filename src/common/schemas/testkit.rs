//! What the tests of all formats share.

use crate::level::{Level, Policy};
use crate::limits::{Budget, Invalid};
use crate::schema::{Age, Format, Import, Schema};

pub(crate) fn parse(
    format: Format,
    text: &str,
    imports: &[(&str, &str)],
) -> Result<Schema, Invalid> {
    let imports: Vec<_> = imports
        .iter()
        .map(|&(name, text)| Import { name, text })
        .collect();
    Schema::parse(format, text, &imports, Age::New, &Budget::new())
}

pub(crate) fn problems(new: &Schema, old: &Schema, level: Level) -> Vec<String> {
    new.problems_after(old, (level, Policy::Strict), &Budget::new())
        .unwrap()
}

/// The names of the rules that `new` breaks as a reader of `old`.
pub(crate) fn broken_rules(format: Format, old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|it| parse(format, it, &[]).unwrap());
    let problems = problems(&new, &old, Level::Backward);
    let rules: Vec<_> = problems
        .iter()
        .map(|it| it.split('\'').nth(1).unwrap())
        .collect();
    rules.join(" ")
}
