//! Fuzz targets for the three schema languages. An input has a schema, an earlier version of it, a
//! record, and a record as JSON.

use std::fs;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::json_schema::json_schema_test::WIDENINGS;
use crate::level::{Level, Policy};
use crate::limits::Budget;
use crate::protobuf::KeptOptions;
use crate::schema::{Age, Format, Import, Schema, fingerprint};
use barnabas_os::fuzz_target;
use barnabas_os::random::TestRng;

const FIXTURES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../protocol-tests/fixtures/schemas"
);

const RANDOM_SCHEMAS: u64 = 20;
/// Clients send a descriptor in Base64, through which a fuzzer cannot see. So the bytes after this
/// one are encoded for it.
const DESCRIPTOR_MARK: u8 = 0;

/// Forms of Protobuf that neither the fixtures nor the random schemas have: defaults without quotes
/// and a name with a hyphen, as Java's serializer prints them.
const PRINTED_BY_JAVA: [&str; 2] = [
    "message A {\n  optional bytes b = 1 [default = \\001 a];\n}",
    "package a-b; message A { optional bytes c = 1; optional A d = 2; }",
];
const WITH_ANY: &str = r#"import "google/protobuf/any.proto";
    message A { optional google.protobuf.Any a = 1; optional bytes b = 2; }"#;

#[test]
fn avro() {
    let mut texts = fixtures("avsc");
    texts.extend(random_schemas(
        Format::Avro,
        crate::avro::round_trip_test::random_schema,
    ));
    fuzz_target::run("avro", &seeds(Format::Avro, &texts), |it| {
        use_schema(Format::Avro, it)
    });
}

#[test]
fn json_schema() {
    let mut texts = fixtures("json");
    for [narrow, wide, _] in WIDENINGS {
        texts.extend([narrow, wide].map(|it| it.replace('\'', "\"")));
    }
    fuzz_target::run("json_schema", &seeds(Format::Json, &texts), |it| {
        use_schema(Format::Json, it)
    });
}

#[test]
fn protobuf() {
    let mut texts = fixtures("proto");
    texts.extend(random_schemas(
        Format::Protobuf,
        crate::protobuf::round_trip_test::random_schema,
    ));
    texts.extend(PRINTED_BY_JAVA.map(str::to_owned));
    let mut seeds = seeds(Format::Protobuf, &texts);
    seeds.extend(texts.iter().step_by(4).map(|it| descriptor(it)));
    let packed = br#"{"a":{"@type":"type.googleapis.com/A","b":"AQ=="}}"#;
    seeds.push(fuzz_target::join(&[WITH_ANY.as_bytes(), b"", b"", packed]));
    fuzz_target::run("protobuf", &seeds, |it| use_schema(Format::Protobuf, it));
}

fn fixtures(extension: &str) -> Vec<String> {
    let paths = fs::read_dir(FIXTURES).unwrap().map(|it| it.unwrap().path());
    let mut paths = Vec::from_iter(paths.filter(|it| it.extension().unwrap() == extension));
    paths.sort();
    Vec::from_iter(paths.iter().map(|it| fs::read_to_string(it).unwrap()))
}

fn random_schemas(format: Format, make: fn(&mut TestRng) -> String) -> Vec<String> {
    let texts = (0..RANDOM_SCHEMAS).map(|seed| make(&mut TestRng(seed)));
    Vec::from_iter(texts.filter(|it| parse(format, it.as_bytes(), Age::New).is_some()))
}

/// Each schema with the one before it as its earlier version, and with its sample.
fn seeds(format: Format, texts: &[String]) -> Vec<Vec<u8>> {
    let earlier_texts = texts.first().into_iter().chain(texts);
    let seeds = texts.iter().zip(earlier_texts).map(|(text, earlier)| {
        let schema = parse(format, text.as_bytes(), Age::New).expect(text);
        let sample = schema.sample(None).map(|it| it.text).unwrap_or_default();
        let record = schema.encode(&sample, None).unwrap_or_default();
        fuzz_target::join(&[
            text.as_bytes(),
            earlier.as_bytes(),
            &record,
            sample.as_bytes(),
        ])
    });
    seeds.collect()
}

/// The binary form of a schema of Protobuf, with the mark that [`parse`] expects.
fn descriptor(text: &str) -> Vec<u8> {
    let schema = parse(Format::Protobuf, text.as_bytes(), Age::New).unwrap();
    let encoded = schema
        .formatted("serialized", &Budget::new())
        .unwrap()
        .unwrap();
    [
        &[DESCRIPTOR_MARK][..],
        &BASE64_STANDARD.decode(encoded).unwrap(),
    ]
    .concat()
}

fn parse(format: Format, text: &[u8], age: Age) -> Option<Schema> {
    macro_rules! address {
        ($name:literal, $file:literal) => {
            Import {
                name: $name,
                text: include_str!(concat!("../../../protocol-tests/fixtures/schemas/", $file)),
            }
        };
    }
    let import = match format {
        Format::Avro => address!("shop.Address", "address.avsc"),
        Format::Json => address!("address.json", "address.json"),
        Format::Protobuf => address!("address.proto", "address.proto"),
    };
    let text = match text {
        [DESCRIPTOR_MARK, descriptor @ ..] => &BASE64_STANDARD.encode(descriptor),
        _ => str::from_utf8(text).ok()?,
    };
    let with = |imports| Schema::parse(format, text, imports, age, &Budget::new());
    with(&[])
        .or_else(|_| with(std::slice::from_ref(&import)))
        .ok()
}

fn use_schema(format: Format, input: &[u8]) -> bool {
    let [text, earlier, record, json] = fuzz_target::split(input);
    let Some(schema) = parse(format, text, Age::New) else {
        return false;
    };
    let canonical = schema.canonical();
    let stored = parse(format, canonical.as_bytes(), Age::Stored);
    assert!(stored.is_some(), "a registry could not load {canonical}");

    let budget = &Budget::new();
    let _ = schema.normalized(budget);
    let _ = schema.essence(budget);
    for name in ["resolved", "serialized", "ignore_extensions"] {
        let _ = schema.formatted(name, budget);
    }
    fingerprint(canonical);
    schema.has_record("A");
    if let Some(protobuf) = schema.as_protobuf() {
        let _ = protobuf.meaning(KeptOptions::OfSerializer);
        let _ = protobuf.meaning(KeptOptions::OfRegistry);
        let _ = protobuf.normalized(true, budget);
        protobuf
            .written_positions()
            .mislead(&protobuf.compiled_positions());
        crate::protobuf::repaired(canonical, budget);
    }
    schema.top_level_fields();
    schema.sample(None);
    if let Some(earlier) = parse(format, earlier, Age::Stored) {
        for policy in [Policy::Strict, Policy::Lenient] {
            let _ = schema.problems_after(&earlier, (Level::Full, policy), budget);
        }
    }
    let _ = schema.show(record);
    let json = String::from_utf8_lossy(json);
    let _ = schema.encode_avro_json(&json);
    if let Ok(encoded) = schema.encode(&json, None)
        && let Ok(shown) = schema.show(&encoded)
    {
        let _ = schema.encode(&shown.text, None);
    }
    true
}
