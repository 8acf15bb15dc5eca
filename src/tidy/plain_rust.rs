//! The rules of plain Rust for which clippy has no lint. They rely on the layout that rustfmt gives
//! the code.

use std::collections::BTreeMap;
use std::path::Path;

use super::{FILES, assert_none, read_rust_files};

/// A longer closure is easier to read as a function, whose signature shows what it uses.
const NAMED_CLOSURE_LINES_MAX: usize = 10;

/// Fails if `is_violation` holds for the text from the beginning of any line of code on, in the
/// product or in its tests.
#[track_caller]
fn assert_no_line_begins(is_violation: fn(&str) -> bool) {
    let mut protocol_tests = BTreeMap::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../protocol-tests");
    read_rust_files(&root, "protocol-tests/", &mut protocol_tests);
    let files = FILES.iter().chain(&protocol_tests);
    assert_none(files.flat_map(|(file, text)| violations(file, text, is_violation)));
}

fn violations(file: &str, text: &str, is_violation: fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = text;
    for line in text.split_inclusive('\n') {
        let is_code = !line.trim_start().starts_with(['/', '"']);
        if is_code && is_violation(rest) {
            found.push(format!("{file}: {}", line.trim()));
        }
        rest = &rest[line.len()..];
    }
    found
}

/// Returns the text after the pair of brackets with which `text` begins.
fn after_brackets(text: &str) -> Option<&str> {
    let inside = text.strip_prefix('(')?;
    let mut depth = 1;
    for (index, character) in inside.char_indices() {
        match character {
            '(' => depth += 1,
            ')' if depth == 1 => return Some(&inside[index + 1..]),
            ')' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Whether a statement builds a tuple only to take it apart again.
fn assigns_several_values(code: &str) -> bool {
    let statement = code.trim_start_matches(' ');
    let pattern = statement.strip_prefix("let ").unwrap_or(statement);
    after_brackets(pattern)
        .and_then(|rest| rest.strip_prefix(" ="))
        .and_then(|value| after_brackets(value.trim_start()))
        .is_some_and(|rest| rest.starts_with([';', ',']))
}

/// Whether the first line has brackets around a field on which a method is called.
fn has_needless_brackets(code: &str) -> bool {
    let line = code.lines().next().unwrap_or_default();
    let is_in_field = |it: char| it.is_alphanumeric() || it == '_' || it == '.';
    line.match_indices('(').any(|(start, _)| {
        let is_call = !line[..start].ends_with([' ', '(', '&']);
        let Some((inside, rest)) = code[start + 1..].split_once(')') else {
            return false;
        };
        let is_field = inside.starts_with(char::is_alphabetic)
            && inside.chars().all(is_in_field)
            && !inside.contains("..");
        let member = rest.trim_start().strip_prefix('.');
        let is_in_string = line[..start].contains('"');
        !is_call
            && !is_in_string
            && is_field
            && member.is_some_and(|it| it.starts_with(char::is_alphabetic))
    })
}

fn binds_long_closure(code: &str) -> bool {
    let mut lines = code.lines();
    let first = lines.next().unwrap_or_default();
    let Some((indentation, binding)) = first.split_once("let ") else {
        return false;
    };
    let value = binding.split_once(" = ").unwrap_or_default().1;
    let value = value.trim_start_matches("async ");
    let is_closure = value.trim_start_matches("move ").starts_with('|');
    if !is_closure || first.ends_with(';') {
        return false;
    }
    let is_inside = |line: &&str| {
        let rest = line.strip_prefix(indentation);
        line.is_empty() || rest.is_some_and(|it| it.starts_with(' ') || !it.ends_with(';'))
    };
    // The first line and the last one count too.
    lines.take_while(is_inside).count() + 2 > NAMED_CLOSURE_LINES_MAX
}

#[test]
fn each_statement_assigns_one_value() {
    assert_no_line_begins(assigns_several_values);
}

#[test]
fn no_field_stands_in_needless_brackets() {
    assert_no_line_begins(has_needless_brackets);
}

#[test]
fn the_product_binds_no_long_closure_to_a_name() {
    let mut found = Vec::new();
    for (file, text) in FILES.iter() {
        if !file.ends_with("_test.rs") && !file.contains("testkit") {
            let code = text.split("mod tests {").next().unwrap();
            found.extend(violations(file, code, binds_long_closure));
        }
    }
    assert_none(found);
}

#[test]
fn the_rules_find_their_cases_and_spare_similar_code() {
    for code in [
        "let (a, mut b) = (f(x), 0);",
        "(self.a, self.b) =\n    (1, 2);",
    ] {
        assert!(assigns_several_values(code), "{code}");
    }
    for code in [
        "let (a, b) = (self.pair)();",
        "let (Some(a), Some(b)) = (x, y) else { return };",
    ] {
        assert!(!assigns_several_values(code), "{code}");
    }

    let brackets = ["let a = ", "(self.a)", "\n    .b();"].concat();
    assert!(has_needless_brackets(&brackets));
    assert!(!has_needless_brackets("f(self.a).b() + (a..b).len()"));

    let closure = |lines: usize| format!("let f = |x| {{\n{}}};", "    g();\n".repeat(lines - 2));
    assert!(binds_long_closure(&closure(NAMED_CLOSURE_LINES_MAX + 1)));
    assert!(!binds_long_closure(&closure(NAMED_CLOSURE_LINES_MAX)));
}
