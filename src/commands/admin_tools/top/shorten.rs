//! Shortens printable names to the width of a column, so that different names stay different.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use unicode_width::UnicodeWidthChar;

use barnabas_tool_support::columns::width;

const ELLIPSIS: &str = "..";

/// The longest start of a text that fits.
pub(super) fn head(text: &str, columns: usize) -> &str {
    &text[..fitting_bytes(text.chars(), columns)]
}

fn tail(text: &str, columns: usize) -> &str {
    &text[text.len() - fitting_bytes(text.chars().rev(), columns)..]
}

/// The length in bytes of the leading `characters` that fit into `columns`.
fn fitting_bytes(characters: impl Iterator<Item = char>, columns: usize) -> usize {
    let mut used = 0;
    let fitting = characters.take_while(|c| {
        used += c.width().unwrap_or(0);
        used <= columns
    });
    fitting.map(char::len_utf8).sum()
}

/// Cuts the end of a text that does not fit.
pub(super) fn without_end(text: &str, columns: usize) -> String {
    match columns.checked_sub(ELLIPSIS.len()) {
        Some(kept) if width(text) > columns => format!("{}{ELLIPSIS}", head(text, kept)),
        Some(_) | None => head(text, columns).to_owned(),
    }
}

/// Cuts the middle of a text that does not fit. Names tend to differ at their ends.
pub(super) fn without_middle(text: &str, columns: usize) -> String {
    match columns.checked_sub(ELLIPSIS.len()) {
        Some(kept) if width(text) > columns => {
            let start = head(text, kept / 2);
            format!("{start}{ELLIPSIS}{}", tail(text, kept - width(start)))
        }
        Some(_) | None => tail(text, columns).to_owned(),
    }
}

/// Maps each name to a short form that fits into `columns`.
///
/// Names are cut in the middle. If that makes several of them equal, they show the part where they
/// differ instead. Those that are still equal get a number.
pub(super) fn short_forms<'a>(
    names: impl Iterator<Item = &'a str>,
    columns: usize,
) -> HashMap<&'a str, String> {
    let names: BTreeSet<&str> = names.collect();
    let mut forms: HashMap<&str, String> = names
        .iter()
        .map(|name| (*name, without_middle(name, columns)))
        .collect();
    for same in collisions(&names, &forms) {
        // The names are sorted, so the first and the last differ earliest.
        let first = same[0];
        let last = same[same.len() - 1];
        let common = first.chars().zip(last.chars()).take_while(|(a, b)| a == b);
        let common: usize = common.map(|(c, _)| c.len_utf8()).sum();
        for name in same {
            forms.insert(name, around(name, common, columns));
        }
    }
    let numbered = collisions(&names, &forms).into_iter().flatten();
    for (number, name) in (1..).zip(numbered) {
        let number = format!("#{number}");
        let form = without_middle(name, columns.saturating_sub(number.len())) + &number;
        forms.insert(name, tail(&form, columns).to_owned());
    }
    forms
}

/// The sets of names with the same form.
fn collisions<'a>(names: &BTreeSet<&'a str>, forms: &HashMap<&str, String>) -> Vec<Vec<&'a str>> {
    let mut by_form: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for name in names {
        by_form.entry(&forms[name]).or_default().push(name);
    }
    by_form
        .into_values()
        .filter(|same| same.len() > 1)
        .collect()
}

/// Shortens a name so that the text from byte `at` on, where it differs from others, is visible.
fn around(name: &str, at: usize, columns: usize) -> String {
    let (before, after) = name.split_at(at);
    let before = without_middle(before, columns / 2);
    let rest = without_end(after, columns - width(&before));
    before + &rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortened(names: &[&str], columns: usize) -> Vec<String> {
        let forms = short_forms(names.iter().copied(), columns);
        names.iter().map(|name| forms[name].clone()).collect()
    }

    #[test]
    fn a_short_form_keeps_the_part_that_differs() {
        let names = [
            "orders",
            "company.events.orders.v1",
            "company.events.orders.v2",
        ];
        assert_eq!(
            shortened(&names, 16),
            ["orders", "company..ders.v1", "company..ders.v2"]
        );
        let names = [
            "company.events.eu.orders.created",
            "company.events.us.orders.created",
        ];
        assert_eq!(
            shortened(&names, 16),
            ["com..ts.eu.ord..", "com..ts.us.ord.."]
        );
    }

    #[test]
    fn names_that_differ_anywhere_stay_different_and_fit() {
        for filler in ["a", "\u{6ce8}"] {
            let name = |at| format!("{}b{}", filler.repeat(at), filler.repeat(248 - at));
            let names: Vec<String> = (0..249).step_by(8).map(name).collect();
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            for columns in [0, 1, 2, 3, 4, 5, 8, 21, 40] {
                let forms = shortened(&names, columns);
                assert!(forms.iter().all(|form| width(form) <= columns), "{forms:?}");
                let different = BTreeSet::from_iter(&forms).len();
                assert!(columns < 4 || different == names.len(), "{forms:?}");
            }
        }
    }
}
