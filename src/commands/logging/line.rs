//! One line of the log, and its formats.
//!
//! Messages and fields contain text from clients. Every character that could end a line, control a
//! terminal or reorder the text is escaped here, so the code that logs needs no escaping of its own.

use std::fmt::{self, Write};

use tracing::field::{Field, Visit};
use tracing::{Event, Level};

/// The longest message in bytes. Some messages have a sentence for each node of a cluster.
const MESSAGE_BYTES_MAX: usize = 8192;
/// The longest value of a field in bytes.
const VALUE_BYTES_MAX: usize = 2048;

/// The keys that every JSON object has.
const FIXED_KEYS: [&str; 4] = ["time", "level", "logger", "message"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The format of Kafka: `[time] LEVEL message name=value (logger)`.
    Text,
    /// One JSON object for each line.
    Json,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Line {
    pub(super) level: Level,
    pub(super) logger: &'static str,
    pub(super) message: String,
    pub(super) fields: Vec<(&'static str, Value)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    /// A number or a boolean, which is the same in both formats.
    Literal(String),
    /// A string, which is always quoted.
    String(String),
    /// The text of any other type. The text format quotes it unless it is a single word.
    Formatted(String),
}

impl Line {
    pub(super) fn new(level: Level, logger: &'static str, message: impl fmt::Display) -> Self {
        Self {
            level,
            logger,
            message: limited(format_args!("{message}"), MESSAGE_BYTES_MAX),
            fields: Vec::new(),
        }
    }

    pub(super) fn of_event(event: &Event<'_>) -> Self {
        let meta = event.metadata();
        let mut line = Self::new(*meta.level(), meta.target(), "");
        event.record(&mut line);
        line
    }

    /// Formats the line, including its final newline.
    pub(super) fn render(&self, format: Format, time: &str) -> String {
        let mut out = String::with_capacity(256);
        // Writing to a string does not fail.
        let _ = match format {
            Format::Text => self.write_text(&mut out, time),
            Format::Json => self.write_json(&mut out, time),
        };
        out
    }

    fn write_text(&self, out: &mut String, time: &str) -> fmt::Result {
        write!(out, "[{time}] {} ", self.level)?;
        for c in self.message.chars() {
            write_escaped(out, c, Format::Text)?;
        }
        for (name, value) in &self.fields {
            write!(out, " {name}=")?;
            match value {
                Value::Literal(text) => out.push_str(text),
                Value::Formatted(text) if is_word(text) => out.push_str(text),
                Value::Formatted(text) | Value::String(text) => {
                    write_quoted(out, text, Format::Text)?;
                }
            }
        }
        writeln!(out, " ({})", self.logger)
    }

    fn write_json(&self, out: &mut String, time: &str) -> fmt::Result {
        write!(out, r#"{{"time":"{time}","level":"{}","#, self.level)?;
        write!(out, r#""logger":"{}","message":"#, self.logger)?;
        write_quoted(out, &self.message, Format::Json)?;
        for (name, value) in &self.fields {
            let prefix = if FIXED_KEYS.contains(name) { "_" } else { "" };
            write!(out, r#","{prefix}{name}":"#)?;
            match value {
                Value::Literal(text) => out.push_str(text),
                Value::Formatted(text) | Value::String(text) => {
                    write_quoted(out, text, Format::Json)?;
                }
            }
        }
        out.write_str("}\n")
    }

    fn add_literal(&mut self, field: &Field, value: impl ToString) {
        let value = Value::Literal(value.to_string());
        self.fields.push((field.name(), value));
    }

    /// Stores a text as the message, or as a field of the variant `kind`, cut to the limit.
    fn add_text(&mut self, field: &Field, text: fmt::Arguments<'_>, kind: fn(String) -> Value) {
        match field.name() {
            "message" => self.message = limited(text, MESSAGE_BYTES_MAX),
            name => self
                .fields
                .push((name, kind(limited(text, VALUE_BYTES_MAX)))),
        }
    }
}

impl Visit for Line {
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add_literal(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add_literal(field, value);
    }

    fn record_i128(&mut self, field: &Field, value: i128) {
        self.add_literal(field, value);
    }

    fn record_u128(&mut self, field: &Field, value: u128) {
        self.add_literal(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add_literal(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        // JSON has no literal for NaN and infinity.
        if value.is_finite() {
            self.add_literal(field, format_args!("{value:?}"))
        } else {
            self.record_debug(field, &value)
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add_text(field, format_args!("{value}"), Value::String);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add_text(field, format_args!("{value:?}"), Value::Formatted);
    }
}

impl Value {
    pub(super) fn as_str(&self) -> &str {
        let (Self::Literal(text) | Self::String(text) | Self::Formatted(text)) = self;
        text
    }
}

/// Formats at most `bytes_max` bytes of a text, followed by the number of bytes that were cut off.
fn limited(text: fmt::Arguments<'_>, bytes_max: usize) -> String {
    struct Limited {
        kept: String,
        room: usize,
        omitted: usize,
    }

    impl Write for Limited {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let end = part.floor_char_boundary(self.room);
            self.kept.push_str(&part[..end]);
            self.omitted += part.len() - end;
            self.room = if self.omitted > 0 { 0 } else { self.room - end };
            Ok(())
        }
    }

    let mut out = Limited {
        kept: String::new(),
        room: bytes_max,
        omitted: 0,
    };
    // A value whose formatting fails keeps the part that it has written.
    let _ = out.write_fmt(text);
    match out.omitted {
        0 => out.kept,
        omitted => format!("{}... ({omitted} more bytes)", out.kept),
    }
}

/// Whether a value without quotes cannot be mistaken for several fields.
fn is_word(text: &str) -> bool {
    let needs_quotes = |c: char| c.is_whitespace() || matches!(c, '"' | '=' | '\\') || is_unsafe(c);
    !text.is_empty() && !text.contains(needs_quotes)
}

fn write_quoted(out: &mut String, text: &str, format: Format) -> fmt::Result {
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push('\\');
        }
        write_escaped(out, c, format)?;
    }
    out.write_char('"')
}

fn write_escaped(out: &mut String, c: char, format: Format) -> fmt::Result {
    match (c, format) {
        _ if !is_unsafe(c) => out.write_char(c),
        ('\n', _) => out.write_str("\\n"),
        ('\r', _) => out.write_str("\\r"),
        ('\t', _) => out.write_str("\\t"),
        (_, Format::Text) => write!(out, "\\u{{{:x}}}", u32::from(c)),
        (_, Format::Json) => write!(out, "\\u{:04x}", u32::from(c)),
    }
}

/// Whether a character must be escaped: the C0 and C1 controls, the line and paragraph separators,
/// the controls of bidirectional text, and zero-width characters. All of them fit into the four hex
/// digits of a JSON escape.
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
        )
}

#[cfg(test)]
#[path = "line_test.rs"]
mod tests;
