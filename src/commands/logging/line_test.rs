use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tracing::{Subscriber, info};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt};

use super::*;

/// The line of the one event that `log` creates.
fn line_of(log: impl FnOnce()) -> Line {
    struct Collector(Arc<Mutex<Option<Line>>>);

    impl<S: Subscriber> Layer<S> for Collector {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            *self.0.lock() = Some(Line::of_event(event));
        }
    }

    let line = Arc::default();
    let subscriber = tracing_subscriber::registry().with(Collector(Arc::clone(&line)));
    tracing::subscriber::with_default(subscriber, log);
    line.lock().take().unwrap()
}

fn parse_json(line: &Line) -> serde_json::Value {
    serde_json::from_str(&line.render(Format::Json, "T")).unwrap()
}

#[test]
fn a_line_of_text_has_the_format_of_kafka() {
    let line = line_of(|| {
        let absent = None::<i32>;
        let fault = "the disk is full";
        info!(target: "a::b", user = "ann", peer = %"h:1", %fault, absent, count = 3, "it {}", "is");
    });
    assert_eq!(
        line.render(Format::Text, "T"),
        "[T] INFO it is user=\"ann\" peer=h:1 fault=\"the disk is full\" count=3 (a::b)\n"
    );
}

#[test]
fn json_keeps_the_types_of_fields() {
    let line = line_of(|| {
        info!(
            target: "a::b",
            group = %"12", count = -3, ms = 7_u128, share = 0.5, rate = f64::NAN, ok = true, level = 2,
            "it is"
        );
    });
    let expected = json!({
        "time": "T", "level": "INFO", "logger": "a::b", "message": "it is",
        "group": "12", "count": -3, "ms": 7, "share": 0.5, "rate": "NaN", "ok": true, "_level": 2,
    });
    assert_eq!(parse_json(&line), expected);
}

#[test]
fn long_text_is_cut_at_a_character_and_leaves_the_other_fields() {
    let long = "€".repeat(100_000);
    let object = parse_json(&line_of(|| info!(name = long, next = 1, "{long}.")));
    let cut = |kept: usize, rest: usize| format!("{}... ({rest} more bytes)", "€".repeat(kept));
    assert_eq!(object["name"], cut(682, 297_954));
    assert_eq!(object["message"], cut(2730, 291_811));
    assert_eq!(object["next"], 1);
}

/// Splits fields at the spaces outside of quotes, as a parser of logfmt does, and returns their names.
fn field_names(fields: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let parts = fields.split(|c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c.is_whitespace() && !is_quoted
    });
    parts.map(|it| it.split('=').next().unwrap()).collect()
}

#[test]
fn no_text_forges_a_line_or_a_field() {
    const FORBIDDEN: &str = "\n\r\0\u{8}\u{b}\u{c}\u{1b}\u{1e}\u{7f}\u{85}\u{9b}\u{9d}\u{61c}\u{200e}\
        \u{200f}\u{2028}\u{2029}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\u{2066}\u{2067}\u{2068}\u{2069}";
    const SEED: u64 = 0x5eed;
    println!("seed {SEED}");
    let mut state = SEED;
    let mut below = |bound: usize| {
        // The linear congruential generator of Knuth's MMIX.
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(state >> 33).unwrap() % bound
    };
    let chosen: Vec<char> = FORBIDDEN
        .chars()
        .chain("\"\"\\\\  ==\u{a0}{},:ax".chars())
        .collect();
    for _ in 0..3000 {
        let characters = (0..below(12)).filter_map(|_| match below(4) {
            0 => char::from_u32(below(0x11_0000).try_into().unwrap()),
            _ => Some(chosen[below(chosen.len())]),
        });
        let text: String = characters.collect();
        let line = line_of(|| info!(target: "t", a = text, b = %text, c = ?text, "{text}|"));
        for format in [Format::Text, Format::Json] {
            let rendered = line.render(format, "T");
            let body = rendered.strip_suffix('\n').unwrap();
            assert!(!body.contains(|c| FORBIDDEN.contains(c)), "{body:?}");
        }
        let rendered = line.render(Format::Text, "T");
        let fields = rendered.split_once("| ").unwrap().1;
        let fields = fields.strip_suffix(" (t)\n").unwrap();
        assert_eq!(field_names(fields), ["a", "b", "c"], "{rendered:?}");
        let expected = json!({
            "time": "T", "level": "INFO", "logger": "t", "message": format!("{text}|"),
            "a": text, "b": text, "c": format!("{text:?}"),
        });
        assert_eq!(parse_json(&line), expected);
    }
}
