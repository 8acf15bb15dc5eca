//! Collects the samples of one scrape as text for Prometheus.
//!
//! The exporter's recorder is not used, only its escaping: it cannot take histograms that are
//! counted elsewhere, and it would keep series after the end of what they describe.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use metrics_exporter_prometheus::formatting::{
    sanitize_label_value, write_help_line, write_type_line,
};

use super::table::{Kind, METRICS, Metric};
use barnabas_base::histogram::Histogram;

/// Longer values of labels are cut. The longest name of a topic has 249 bytes.
const LABEL_BYTES_MAX: usize = 256;
/// Marks an escape in a label value: the code of a control character, or the hash of the part of a
/// long value that was cut off.
const ESCAPE: char = char::REPLACEMENT_CHARACTER;

/// The samples so far, by metric: the format demands that those of one metric are adjacent.
pub(super) struct Exposition {
    lines: Vec<String>,
    /// The text of the metrics that clients have pushed, by name.
    pushed: BTreeMap<String, String>,
}

/// The value of a label. Different texts have different values, and none can end its label or line.
#[derive(Clone, Debug)]
pub(super) struct LabelValue(Arc<str>);

/// A number that a sample can have.
pub(super) trait Sample {
    fn value(self) -> f64;
}

impl Exposition {
    pub(super) fn new() -> Self {
        Self {
            lines: vec![String::new(); METRICS.len()],
            pushed: BTreeMap::new(),
        }
    }

    /// Adds a sample without labels.
    pub(super) fn set(&mut self, metric: Metric, value: impl Sample) {
        self.add(metric, &[], value);
    }

    /// Adds a sample with the values of the metric's labels, in the order of its declaration.
    pub(super) fn add(&mut self, metric: Metric, labels: &[&LabelValue], value: impl Sample) {
        self.add_all(labels, &[(metric, value.value())]);
    }

    /// Adds samples of metrics that have the same labels.
    pub(super) fn add_all(&mut self, labels: &[&LabelValue], samples: &[(Metric, f64)]) {
        let Some((first, _)) = samples.first() else {
            return;
        };
        let labels = label_list(*first, labels);
        for (metric, value) in samples {
            debug_assert_eq!(metric.declaration().labels, first.declaration().labels);
            debug_assert_ne!(metric.declaration().kind, Kind::Histogram);
            self.write(*metric, "", &labels, *value);
        }
    }

    pub(super) fn add_histogram(&mut self, metric: Metric, labels: &[&LabelValue], of: &Histogram) {
        debug_assert_eq!(metric.declaration().kind, Kind::Histogram);
        let labels = label_list(metric, labels);
        let separator = if labels.is_empty() { "" } else { "," };
        let up_to = |bound: &dyn Display| format!("{labels}{separator}le=\"{bound}\"");
        let count = of.count().value();
        for (bound, count) in of.cumulative_counts() {
            self.write(metric, "_bucket", &up_to(&bound.value()), count.value());
        }
        self.write(metric, "_bucket", &up_to(&"+Inf"), count);
        self.write(metric, "_sum", &labels, of.sum().value());
        self.write(metric, "_count", &labels, count);
    }

    /// Adds a sample that a client has pushed, and returns the bytes that this adds to the text.
    /// [`LabelValue::append_as`] writes its labels.
    pub(super) fn add_pushed(&mut self, name: &str, kind: Kind, labels: &str, value: f64) -> usize {
        let out = self.pushed.entry(name.to_owned()).or_default();
        let before = out.len();
        if before == 0 {
            write_help_line(out, name, None, None, "Pushed by clients.");
            write_type_line(out, name, None, None, kind.name());
        }
        // `Display` would write a huge value with hundreds of digits.
        let _ = writeln!(out, "{name}{{{labels}}} {value:?}");
        out.len() - before
    }

    /// Reports how many things of a kind a cap has left out.
    pub(super) fn omit(&mut self, kind: &str, count: usize) {
        self.add(Metric::Omitted, &[&kind.into()], count);
    }

    fn write(&mut self, metric: Metric, suffix: &str, labels: &str, value: f64) {
        let out = &mut self.lines[metric as usize];
        out.extend([metric.declaration().name, suffix]);
        if !labels.is_empty() {
            out.extend(["{", labels, "}"]);
        }
        if value == f64::INFINITY {
            out.push_str(" +Inf\n");
        } else {
            let _ = writeln!(out, " {value}");
        }
    }

    /// The whole text, in the order of the table.
    pub(super) fn into_text(self) -> String {
        // The 256 bytes are an estimate for the HELP and TYPE lines of a metric.
        let bytes = self.lines.iter().map(|lines| lines.len() + 256).sum();
        let mut text = String::with_capacity(bytes);
        for (metric, lines) in METRICS.iter().zip(self.lines) {
            if !lines.is_empty() {
                write_help_line(&mut text, metric.name, None, None, metric.help());
                write_type_line(&mut text, metric.name, None, None, metric.kind.name());
                text.push_str(&lines);
            }
        }
        text.extend(self.pushed.into_values());
        text
    }
}

impl LabelValue {
    /// Appends a label with this value to a list of labels.
    pub(super) fn append_as(&self, name: &str, labels: &mut String) {
        let separator = if labels.is_empty() { "" } else { "," };
        let value = sanitize_label_value(&self.0);
        labels.extend([separator, name, "=\"", &value, "\""]);
    }
}

/// Pairs the label names of `metric` with `values`. Without values, the result stands for the sum
/// over all values of the labels.
fn label_list(metric: Metric, values: &[&LabelValue]) -> String {
    let names = metric.declaration().labels;
    debug_assert!(values.is_empty() || values.len() == names.len());
    let mut labels = String::new();
    for (name, value) in names.iter().zip(values) {
        value.append_as(name, &mut labels);
    }
    labels
}

impl From<&str> for LabelValue {
    fn from(text: &str) -> Self {
        let (kept, rest) = text.split_at(text.floor_char_boundary(LABEL_BYTES_MAX));
        let mut value = String::with_capacity(kept.len());
        for character in kept.chars() {
            match character {
                // The exporter would take a single backslash for the start of an escape sequence,
                // and leave it unescaped.
                '\\' => value.push_str("\\\\"),
                '\n' => value.push('\n'),
                _ if character.is_control()
                    || matches!(character, ESCAPE | '\u{2028}' | '\u{2029}') =>
                {
                    let _ = write!(value, "{ESCAPE}{:04x}", u32::from(character));
                }
                _ => value.push(character),
            }
        }
        if !rest.is_empty() {
            value.extend([ESCAPE, '#']);
            for byte in &digest(&SHA256, rest.as_bytes()).as_ref()[..8] {
                let _ = write!(value, "{byte:02x}");
            }
        }
        Self(value.into())
    }
}

impl From<i32> for LabelValue {
    fn from(number: i32) -> Self {
        Self(number.to_string().into())
    }
}

impl From<&std::path::Path> for LabelValue {
    fn from(path: &std::path::Path) -> Self {
        Self::from(&*path.to_string_lossy())
    }
}

macro_rules! integer_samples {
    ($($integer:ty),+) => { $(
        impl Sample for $integer {
            fn value(self) -> f64 {
                self as f64
            }
        }
    )+ };
}

integer_samples!(i32, i64, u64, usize);

impl Sample for f64 {
    fn value(self) -> f64 {
        self
    }
}

impl Sample for bool {
    fn value(self) -> f64 {
        self.into()
    }
}

impl Sample for Duration {
    fn value(self) -> f64 {
        self.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The value of the label in the only sample, read by the rules of the text format.
    fn written_and_read(group: &str) -> String {
        let mut out = Exposition::new();
        out.add(Metric::GroupMembers, &[&group.into()], 1);
        let text = out.into_text();
        assert_eq!(text.lines().count(), 3, "{text}");
        let line = text.lines().last().unwrap();
        let rest = line.strip_prefix("kafka_consumergroup_members{consumergroup=\"");
        let mut rest = rest.unwrap().chars();
        let mut value = String::new();
        loop {
            value.push(match rest.next().unwrap() {
                '"' => break,
                '\\' => match rest.next().unwrap() {
                    'n' => '\n',
                    escaped @ ('\\' | '"') => escaped,
                    other => panic!("\\{other} in {line}"),
                },
                other => other,
            });
        }
        assert_eq!(rest.as_str(), "} 1", "{line}");
        value
    }

    #[test]
    fn all_short_texts_of_special_characters_stay_in_their_label_and_apart() {
        let alphabet = ["\\", "\"", "\n", "n", "\r", "\u{fffd}", "000d", "}"];
        let mut texts = vec![String::new()];
        let mut seen = BTreeMap::new();
        for _ in 0..4 {
            let longer = texts
                .iter()
                .flat_map(|text| alphabet.map(|it| format!("{text}{it}")));
            texts = longer.collect();
            for text in &texts {
                let value = written_and_read(text);
                assert!(!value.contains('\r'));
                assert!(
                    value == *text || text.contains(['\r', '\u{fffd}']),
                    "{text:?}"
                );
                assert_eq!(seen.insert(value, text.clone()), None, "{text:?}");
            }
        }
    }

    #[test]
    fn long_texts_are_cut_and_stay_apart() {
        let [one, other] = ["a", "b"].map(|end| written_and_read(&("€".repeat(10_000) + end)));
        assert!(one != other && one.len() < 300, "{one}");
        assert_eq!(written_and_read(&"t".repeat(249)), "t".repeat(249));
    }
}
