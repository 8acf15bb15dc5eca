//! Finds the positions of values in a JSON text. serde_json reports only those of syntax errors.

use std::fmt::Write as _;

use serde_json::Value;

/// A step from an object or an array to one of its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// Calls `visit` with the path and the byte offset of each value. The text must begin with valid JSON.
pub(super) fn walk(text: &str, visit: &mut dyn FnMut(&[Step], usize)) {
    let mut path = Vec::new();
    let mut at = 0;
    let mut expects_key = false;
    while let Some(&byte) = text.as_bytes().get(at) {
        let end = at + token_length(&text[at..]);
        match (byte, path.last_mut()) {
            (b' ' | b'\t' | b'\r' | b'\n' | b':', _) => {
                at = end;
                continue;
            }
            (b',', Some(Step::Index(index))) => *index += 1,
            (b',', _) => expects_key = true,
            (b'}' | b']', _) => {
                path.pop();
                expects_key = false;
            }
            (_, Some(Step::Key(key))) if expects_key => {
                *key = serde_json::from_str(&text[at..end]).unwrap_or_default();
                expects_key = false;
            }
            _ => {
                visit(&path, at);
                expects_key = byte == b'{';
                match byte {
                    b'{' => path.push(Step::Key(String::new())),
                    b'[' => path.push(Step::Index(0)),
                    _ => {}
                }
            }
        }
        // The top-level value has ended, and any text after it is ignored.
        if path.is_empty() {
            return;
        }
        at = end;
    }
}

/// The length in bytes of the first token: a string with its quotes, a number or a literal, or a
/// single punctuation or space character.
fn token_length(text: &str) -> usize {
    if let Some(rest) = text.strip_prefix('"') {
        let mut is_escaped = false;
        let end = rest.bytes().position(|byte| {
            let is_end = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_end
        });
        return end.map_or(text.len(), |end| end + 2);
    }
    let end = text.find([' ', '\t', '\r', '\n', ':', ',', '{', '}', '[', ']']);
    end.unwrap_or(text.len()).max(1)
}

/// The path to `wanted`, which must be a reference into `root`: values are compared by address.
pub(super) fn path_to(root: &Value, wanted: &Value) -> Option<Vec<Step>> {
    if std::ptr::eq(root, wanted) {
        return Some(Vec::new());
    }
    let (step, mut path) = match root.as_object() {
        Some(object) => object.iter().find_map(|(key, value)| {
            path_to(value, wanted).map(|path| (Step::Key(key.clone()), path))
        })?,
        None => root
            .as_array()?
            .iter()
            .enumerate()
            .find_map(|(index, value)| Some((Step::Index(index), path_to(value, wanted)?)))?,
    };
    path.insert(0, step);
    Some(path)
}

/// A place as `line 3, column 14, partitions[0].topic`.
pub(super) fn describe(text: &str, path: &[Step], offset: usize) -> String {
    let before = &text[..offset];
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    let mut place = format!("line {line}, column {column}");
    for (depth, step) in path.iter().enumerate() {
        let _ = match step {
            Step::Key(key) if depth == 0 => write!(place, ", {key}"),
            Step::Key(key) => write!(place, ".{key}"),
            Step::Index(index) => write!(place, "[{index}]"),
        };
    }
    place
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_has_its_line_and_its_path() {
        let text = "{\"a\\\"\": [{}, \"],\\\\\"],\n \"b\":{\"c\":-1.5}} [7]";
        let mut places = Vec::new();
        walk(text, &mut |path, at| places.push(describe(text, path, at)));
        let expected = [
            "line 1, column 1",
            "line 1, column 9, a\"",
            "line 1, column 10, a\"[0]",
            "line 1, column 14, a\"[1]",
            "line 2, column 6, b",
            "line 2, column 11, b.c",
        ];
        assert_eq!(places, expected);
    }
}
