//! Request frames in hexadecimal with placeholders, and the variables that replace these.

use serde_json::Value;

use crate::wire::now_ms;

/// Values from earlier responses of a scenario, in the order in which their names were first used.
#[derive(Default)]
pub(super) struct Variables(Vec<(String, Value)>);

impl Variables {
    pub(super) fn set(&mut self, name: &str, value: Value) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = value,
            None => self.0.push((name.to_owned(), value)),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    fn value(&self, name: &str) -> &Value {
        let found = self.iter().find(|(known, _)| *known == name);
        found.map_or(&Value::Null, |(_, value)| value)
    }

    /// Returns the value of `x`, `x+1` or `x-1`, where `x` is a variable.
    fn number(&self, expression: &str) -> i64 {
        let (name, step) = match expression.find(['+', '-']) {
            Some(at) => (
                &expression[..at],
                expression[at..].parse().expect("a step is a number"),
            ),
            None => (expression, 0),
        };
        self.value(name).as_i64().unwrap_or(0) + step
    }

    fn text(&self, name: &str) -> &str {
        self.value(name).as_str().unwrap_or_default()
    }
}

/// Replaces all placeholders and returns the bytes of the frame.
pub(super) fn fill_template(template: &str, variables: &Variables) -> Vec<u8> {
    let mut out = Vec::new();
    let mut checksums: Vec<(usize, usize)> = Vec::new();
    let mut rest = template;
    while let Some(start) = rest.find('{') {
        out.extend(hex(&rest[..start]));
        let end = start + rest[start..].find('}').expect("a placeholder ends");
        let placeholder = rest[start + 1..end].split_once(':');
        let (kind, argument) = placeholder.expect("a kind and an argument");
        if kind == "crc32c" {
            checksums.push((out.len(), argument.parse().expect("a count of bytes")));
        }
        append_placeholder(&mut out, kind, argument, variables);
        rest = &rest[end + 1..];
    }
    out.extend(hex(rest));
    for (at, len) in checksums {
        let from = at + 4;
        let sum = crc_fast::crc32_iscsi(&out[from..from + len]);
        out[at..from].copy_from_slice(&sum.to_be_bytes());
    }
    out
}

fn append_placeholder(out: &mut Vec<u8>, kind: &str, argument: &str, variables: &Variables) {
    match kind {
        "i16" => {
            let number = i16::try_from(variables.number(argument)).expect("an i16");
            out.extend(number.to_be_bytes());
        }
        "i32" => {
            let number = i32::try_from(variables.number(argument)).expect("an i32");
            out.extend(number.to_be_bytes());
        }
        "i64" => out.extend(variables.number(argument).to_be_bytes()),
        "now" => out.extend((now_ms() + argument.parse::<i64>().expect("a step")).to_be_bytes()),
        "crc32c" => out.extend([0; 4]),
        "uuid" => {
            let id: uuid::Uuid = variables.text(argument).parse().unwrap_or_default();
            out.extend(id.as_bytes());
        }
        "str" => {
            let text = variables.text(argument);
            let length = i16::try_from(text.len()).expect("a short text");
            out.extend(length.to_be_bytes());
            out.extend(text.bytes());
        }
        "cstr" => {
            let text = variables.text(argument);
            let length = u8::try_from(text.len() + 1).expect("a short text");
            assert!(length < 0x80, "a length of one byte");
            out.push(length);
            out.extend(text.bytes());
        }
        "fill" => {
            let (times, byte) = argument.split_once('*').expect("a count and a byte");
            let byte = byte.parse().expect("a byte");
            out.resize(out.len() + times.parse::<usize>().expect("a count"), byte);
        }
        other => panic!("unknown placeholder {other}"),
    }
}

pub(super) fn hex(text: &str) -> impl Iterator<Item = u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("two hex digits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_become_bytes() {
        let mut variables = Variables::default();
        variables.set("x", 7.into());
        variables.set("m", "abc".into());
        assert_eq!(
            fill_template("00{i16:x+1}ff{cstr:m}", &variables),
            [0, 0, 8, 0xff, 4, b'a', b'b', b'c']
        );
        assert_eq!(
            fill_template("{fill:3*9}{i32:x-1}", &variables),
            [9, 9, 9, 0, 0, 0, 6]
        );
    }

    #[test]
    fn a_checksum_is_computed_after_all_placeholders_are_replaced() {
        let filled = fill_template("{crc32c:9}313233343536373839aa", &Variables::default());
        assert_eq!(filled[..4], 0xe306_9283_u32.to_be_bytes());
    }
}
