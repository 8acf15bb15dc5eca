//! Stories of Avro. A test with Java's library compares texts and verdicts of random schemas.

use crate::level::Level;
use crate::limits::Budget;
use crate::schema::{Age, Format::Avro, Schema, fingerprint};
use crate::testkit::{broken_rules, parse, problems};

const ADDRESS: &str = r#"{"type":"record","name":"Address","namespace":"shop","fields":[{"name":"city","type":"string"}]}"#;

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"Order","namespace":"shop","fields":[{fields}]}}"#)
}

#[test]
fn a_file_as_people_save_it_is_the_same_schema() {
    let saved = "\u{feff}// An address.\r\n{\"fields\": [{\"type\": {\"type\": \"string\"}, /* big */\r\n\"name\": \"city\"}], \"name\": \"shop.Address\", \"type\": \"record\"}\r\n";
    assert_eq!(parse(Avro, saved, &[]).unwrap().canonical(), ADDRESS);
}

#[test]
fn a_reference_is_printed_as_its_name_and_equals_the_written_out_schema() {
    let budget = Budget::new();
    let text = record(r#"{"name":"to","type":"Address"}"#);
    let referring = parse(Avro, &text, &[("shop.Address", ADDRESS)]).unwrap();
    assert_eq!(referring.canonical(), text);
    let resolved = referring.formatted("resolved", &budget).unwrap().unwrap();
    let written_out = parse(Avro, &resolved, &[]).unwrap();
    assert_ne!(written_out.canonical(), text);
    assert_eq!(written_out.essence(&budget), referring.essence(&budget));
    assert_eq!(
        parse(Avro, &text, &[]).err().unwrap().to_string(),
        "the type shop.Address is not defined"
    );
}

#[test]
fn normalization_sorts_properties_and_keeps_the_fingerprint() {
    let text = r#"{"type":"bytes","z":{"b":1,"a":2},"scale":2,"a":1,"precision":4,"logicalType":"decimal"}"#;
    let normalized = parse(Avro, text, &[])
        .unwrap()
        .normalized(&Budget::new())
        .unwrap();
    assert_eq!(
        normalized,
        r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2,"a":1,"z":{"a":2,"b":1}}"#
    );
    assert_eq!(fingerprint(&normalized), fingerprint(text));
    assert_ne!(fingerprint(ADDRESS), fingerprint(text));
}

#[test]
fn only_a_new_schema_needs_valid_names_and_defaults() {
    for field in [
        r#"{"name":"a-b","type":"int"}"#,
        r#"{"name":"a","type":"int","default":null}"#,
    ] {
        assert!(parse(Avro, &record(field), &[]).is_err(), "{field}");
        assert!(Schema::parse(Avro, &record(field), &[], Age::Stored, &Budget::new()).is_ok());
    }
}

#[test]
fn each_level_asks_its_own_question() {
    let [short, long] =
        ["", r#"{"name":"price","type":"int"}"#].map(|it| parse(Avro, &record(it), &[]).unwrap());
    let refusing = |new, old| Level::ALL.map(|it| problems(new, old, it).len());
    assert_eq!(refusing(&long, &short), [0, 1, 1, 0, 0, 1, 1]);
    assert_eq!(refusing(&short, &long), [0, 0, 0, 1, 1, 1, 1]);
    assert_eq!(
        problems(&short, &long, Level::Forward),
        [
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'price' at path '/fields/0' in the old schema has no default, and the new schema lacks it'}"
        ]
    );
}

#[test]
fn a_recursive_record_is_compared_to_its_end() {
    let list = |of| {
        record(&format!(
            r#"{{"name":"next","type":["null","Order"]}},{{"name":"n","type":"{of}"}}"#
        ))
    };
    assert_eq!(broken_rules(Avro, &list("int"), &list("long")), "");
    assert_eq!(
        broken_rules(Avro, &list("long"), &list("int")),
        "TYPE_MISMATCH"
    );
}

#[test]
fn a_record_is_printed_as_plain_json() {
    let schema = record(
        r#"{"name":"id","type":"long"},{"name":"note","type":["null","string"]},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":5,"scale":3}},
        {"name":"tags","type":{"type":"map","values":{"type":"array","items":"float"}}},{"name":"raw","type":"bytes"}"#,
    );
    let schema = parse(Avro, &schema, &[]).unwrap();
    let data = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02\x04a\n\x02\xf4\x02\x02k\x01\x08\xcd\xcc\xcc\x3d\0\0\x02\xff";
    assert_eq!(
        schema.decode(data).unwrap(),
        r#"{"id":9223372036854775807,"note":"a\n","price":-0.012,"tags":{"k":[0.1]},"raw":"/w=="}"#
    );
    (0..data.len()).for_each(|end| assert!(schema.decode(&data[..end]).is_err()));
}
