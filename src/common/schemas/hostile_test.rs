//! Schemas and records that are meant to exhaust the stack, the time or the memory of a node.

use barnabas_os::random::TestRng;

use crate::level::{Level, Policy};
use crate::limits::{Budget, Invalid};
use crate::schema::Format::{self, Avro, Json, Protobuf};
use crate::testkit::parse;

fn joined(count: usize, separator: &str, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(separator)
}

fn nested(open: &str, inner: &str, close: &str, depth: usize) -> String {
    [open.repeat(depth), inner.to_owned(), close.repeat(depth)].concat()
}

/// All that a registration does with a schema.
fn register(format: Format, text: &str, old: &str) -> Result<Vec<String>, Invalid> {
    let schema = parse(format, text, &[])?;
    let budget = Budget::new();
    let again =
        |printed| parse(format, printed, &[]).unwrap_or_else(|why| panic!("{why}: {printed}"));
    assert_eq!(again(schema.canonical()).canonical(), schema.canonical());
    let normalized = schema.normalized(&budget)?;
    assert_eq!(again(&normalized).normalized(&budget)?, normalized);
    schema.formatted("serialized", &budget)?;
    schema.problems_after(
        &parse(format, old, &[])?,
        (Level::Full, Policy::Strict),
        &budget,
    )
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    let field = |at| format!(r#"{{"type":"record","name":"R{at}","fields":[{{"name":"f","type":"#);
    for (format, text) in [
        (
            Avro,
            nested(r#"{"type":"array","items":"#, r#""int""#, "}", 299),
        ),
        (Avro, joined(99, "", field) + r#""int""# + &"}]}".repeat(99)),
        (Json, nested(r#"{"items":"#, "{}", "}", 298)),
        (Json, nested(r#"{"additionalProperties":"#, "{}", "}", 298)),
        (Protobuf, nested("message A {", "", "}", 31)),
    ] {
        assert_eq!(register(format, &text, &text), Ok(Vec::new()));
    }
}

#[test]
fn an_uninterpreted_option_in_a_descriptor_is_dropped() {
    use base64::Engine;
    use prost::Message;
    use prost_types::{FileOptions, UninterpretedOption, uninterpreted_option::NamePart};

    let source = r#"import "google/protobuf/descriptor.proto";
        message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 50000; }"#;
    let mut file = protox_parse::parse("a.proto", source).unwrap();
    let option = UninterpretedOption {
        name: vec![NamePart {
            name_part: "r".to_owned(),
            is_extension: true,
        }],
        aggregate_value: Some(nested("r{", "", "}", 50_000)),
        ..Default::default()
    };
    file.options = Some(FileOptions {
        uninterpreted_option: vec![option],
        ..Default::default()
    });
    let text = base64::engine::general_purpose::STANDARD.encode(file.encode_to_vec());
    assert!(parse(Protobuf, &text, &[]).unwrap().canonical().len() < 500);
}

#[test]
fn excesses_are_refused() {
    let link = |at| {
        format!(
            r#"{{"type":"record","name":"R{at}","fields":[{{"name":"f","type":"R{}"}}]}}"#,
            (at + 1) % 5000
        )
    };
    let definition = |at| {
        format!(
            r##""d{at}":{{"oneOf":[{{"properties":{{"a":{{"$ref":"#/$defs/d{}"}}}}}}]}}"##,
            (at + 1) % 5000
        )
    };
    let message = |at| format!("message M{at} {{ optional M{} m = 1; }}", (at + 1) % 2000);
    let long = "a".repeat(1000);
    for (format, text, why) in [
        (Avro, "[".repeat(1 << 20), "levels deep"),
        (
            Avro,
            format!("[{}]", joined(5000, ",", link)),
            "levels deep",
        ),
        (Avro, format!("[{}0]", "0,".repeat(1 << 18)), "values"),
        (
            Avro,
            r#"{"type":"record","name":"R","fields":[{"name":"f","type":"R","default":{}}]}"#
                .to_owned(),
            "levels deep",
        ),
        (
            Json,
            format!(
                r##"{{"$ref":"#/$defs/d0","$defs":{{{}}}}}"##,
                joined(5000, ",", definition)
            ),
            "levels deep",
        ),
        (
            Json,
            format!(
                r#"{{"x":{},"anyOf":[{}]}}"#,
                nested(r#"{"const":"#, &format!("{:?}", long.repeat(500)), "}", 100),
                joined(100, ",", |at| format!(
                    r##"{{"$ref":"#/x{}"}}"##,
                    "/const".repeat(at)
                ))
            ),
            "too complex",
        ),
        (Protobuf, "message A {".repeat(100_000), "nested too deeply"),
        (
            Protobuf,
            format!("option (a) = {}", "{a:".repeat(100_000)),
            "nested too deeply",
        ),
        (
            Protobuf,
            format!("package {};", "a . ".repeat(1000)),
            "too long",
        ),
        (
            Protobuf,
            nested(&format!("message {long} {{"), "", "}", 30),
            "more than 1024 bytes",
        ),
        (
            Protobuf,
            format!(
                "message A {{ reserved {}; }}",
                joined(20_000, ",", |at| (at + 1).to_string())
            ),
            "too complex",
        ),
        (
            Protobuf,
            format!(
                "message A {{ extensions {} [a = 1]; }}",
                joined(99, ",", |at| (at + 1).to_string())
            ),
            "too many ranges",
        ),
        (Protobuf, joined(2000, "", message), "levels deep"),
        // Empty messages in base64.
        (Protobuf, "IgAiACIA".repeat(100_000), "too complex"),
    ] {
        let refusal = register(format, &text, &text).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal} for {}", &text[..60]);
    }
}

#[test]
fn a_costly_comparison_ends() {
    let choices = |from| {
        let choice = |at| format!(r#"{{"const":{}}}"#, from + at);
        format!(r#"{{"oneOf":[{}]}}"#, joined(2000, ",", choice))
    };
    assert_eq!(register(Json, &choices(0), &choices(0)), Ok(Vec::new()));
    assert!(
        register(Json, &choices(0), &choices(9000))
            .unwrap_err()
            .to_string()
            .contains("too complex")
    );
}

#[test]
fn long_tokens_do_not_overflow_the_lexer() {
    let spaces = " ".repeat(500_000);
    let letters = "a".repeat(500_000);
    let text =
        format!("{spaces}option java_package = '{letters}'; option (a) = {{ b: '{letters}' }};");
    assert_eq!(register(Protobuf, &text, &text), Ok(Vec::new()));
}

#[test]
fn a_small_record_cannot_become_a_huge_text() {
    let nulls = parse(Avro, r#"{"type":"array","items":"null"}"#, &[]).unwrap();
    assert!(
        nulls
            .decode(b"\xfe\xff\xff\xff\xff\x7f")
            .unwrap_err()
            .to_string()
            .contains("too large")
    );
    let endless = parse(
        Avro,
        r#"{"type":"record","name":"R","fields":[{"name":"f","type":"R"}]}"#,
        &[],
    );
    assert!(endless.unwrap().decode(b"").is_err());
    let any = "syntax = 'proto3'; import 'google/protobuf/any.proto'; message A { google.protobuf.Any a = 1; }";
    let wrap = |tag: u8, inner: Vec<u8>| {
        let mut bytes = vec![tag];
        prost::encoding::encode_varint(inner.len() as u64, &mut bytes);
        [bytes, inner].concat()
    };
    let url = wrap(0x0a, b"type.googleapis.com/A".to_vec());
    let data = (0..2000).fold(Vec::new(), |inner, _| {
        wrap(0x0a, [url.clone(), wrap(0x12, inner)].concat())
    });
    let decoded = parse(Protobuf, any, &[])
        .unwrap()
        .decode(&[&[0], &data[..]].concat());
    assert!(
        decoded
            .unwrap_err()
            .to_string()
            .contains("nested too deeply")
    );
}

/// Whatever is accepted must be accepted again after printing, which `register` asserts.
#[test]
fn mutated_schemas_are_refused_or_printed_correctly() {
    let samples = [
        (
            Avro,
            r#"{"type":"record","name":"a.R","aliases":["Q"],"fields":[{"name":"f","type":["null","R",{"type":"enum","name":"E","symbols":["A"]}],"default":null},{"name":"g","type":{"type":"map","values":"E"},"x":1.5e9}]}"#,
        ),
        (
            Json,
            r##"{"type":["object","null"],"properties":{"a":{"$ref":"#/$defs/b"},"c":{"items":[{"enum":[1,"x"]}]}},"$defs":{"b":{"not":{"maximum":3}}}}"##,
        ),
        (
            Protobuf,
            r#"package p; message A { optional double d = 1 [default = 1e30, (e).x = { a: [-1.5, <[p.e]: "\1">] }]; map<int32, A> m = 2; oneof o { bytes b = 3 [default = "\1"]; group G = 4 { } } extensions 9 to max; enum E { X = -1; } } extend A { optional A.E e = 9; } service S { rpc R (stream A) returns (A); }"#,
        ),
    ];
    let mut random = TestRng(52);
    let mut accepted = 0;
    for (format, sample) in samples {
        assert_eq!(register(format, sample, sample), Ok(Vec::new()));
        for _ in 0..1500 {
            let mut text = sample.to_owned();
            let [at, from] = [(); 2].map(|()| random.next_below(sample.len() - 8));
            let removed = random.next_below(4);
            let copied = random.next_below(8);
            text.replace_range(at..at + removed, &sample[from..from + copied]);
            accepted += usize::from(register(format, &text, sample).is_ok());
            let data: Vec<_> = (0..12)
                .map(|_| random.next_u64().to_le_bytes()[0] % 20)
                .collect();
            let _ = parse(format, &text, &[]).and_then(|it| it.decode(&data));
        }
    }
    assert!(accepted > 300, "{accepted}");
}
