//! Fuzz targets for the three schema languages. An input has a schema, an earlier version of it, a
//! record, and a record as JSON.

use std::fs;

use crate::level::{Level, Policy};
use crate::limits::Budget;
use crate::schema::{Age, Format, Import, Schema};
use barnabas_os::fuzz_target;

const FIXTURES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../protocol-tests/fixtures/schemas"
);

#[test]
fn avro() {
    let seeds = seeds(Format::Avro, "avsc");
    fuzz_target::run("avro", &seeds, |it| use_schema(Format::Avro, it));
}

#[test]
fn json_schema() {
    let seeds = seeds(Format::Json, "json");
    fuzz_target::run("json_schema", &seeds, |it| use_schema(Format::Json, it));
}

#[test]
fn protobuf() {
    let seeds = seeds(Format::Protobuf, "proto");
    fuzz_target::run("protobuf", &seeds, |it| use_schema(Format::Protobuf, it));
}

/// Each schema of the fixtures, with itself as its earlier version, and with its sample.
fn seeds(format: Format, extension: &str) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(FIXTURES).unwrap().map(|it| it.unwrap().path());
    let mut paths = Vec::from_iter(paths.filter(|it| it.extension().unwrap() == extension));
    paths.sort();
    let texts = paths.iter().map(|it| fs::read(it).unwrap());
    let seeds = texts.map(|text| {
        let schema = parse(format, &text, Age::New).unwrap();
        let sample = schema.sample(None).map(|it| it.text).unwrap_or_default();
        let record = schema.encode(&sample, None).unwrap_or_default();
        fuzz_target::join(&[&text, &text, &record, sample.as_bytes()])
    });
    seeds.collect()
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
    let text = str::from_utf8(text).ok()?;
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
    if let Ok(encoded) = schema.encode(&json, None) {
        let _ = schema.show(&encoded);
    }
    true
}
