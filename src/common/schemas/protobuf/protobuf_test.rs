//! Stories of Protobuf. A test with `protoc` compares the descriptors of printed files.

use crate::limits::Budget;
use crate::schema::{Format::Protobuf, Schema, fingerprint};
use crate::testkit::{broken_rules, parse};

const ORDER: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "com.example";

message Order {
  reserved 9, 20 to max;

  int64 id = 2 [(confluent.field_meta) = {
    doc: "a \"number\""
  }];
  map<string, Line> line_items = 1;
  optional google.protobuf.Timestamp at = 5;

  oneof payment {
    string card = 4;
    bytes token = 3;
  }

  message Line {
    repeated sint32 sizes = 1;
  }
  enum State {
    OPEN = 0;
  }
}
"#;

fn schema(text: &str) -> Schema {
    parse(Protobuf, text, &[]).unwrap()
}

#[test]
fn a_file_as_people_save_it_is_the_same_schema() {
    let saved = ORDER
        .replace(";\n", " ; // it's { a note\r\n")
        .replace("message", "/* \"é */ message");
    assert_eq!(schema(&format!("\u{feff}{saved}")).canonical(), ORDER);
}

#[test]
fn a_descriptor_in_base64_is_the_same_schema_with_full_names() {
    let budget = Budget::new();
    let serialized = schema(ORDER)
        .formatted("serialized", &budget)
        .unwrap()
        .unwrap();
    let from_text = schema(ORDER);
    let from_binary = schema(&serialized);
    assert_eq!(from_binary.essence(&budget), from_text.essence(&budget));
    assert_eq!(
        from_binary.decode(b"\0\x10\x07"),
        from_text.decode(b"\0\x10\x07")
    );
    assert_eq!(fingerprint(from_binary.canonical()), fingerprint(ORDER));
}

#[test]
fn the_spelled_out_entry_of_a_map_is_that_map() {
    let spelled_out =
        "syntax = 'proto3'; message A { repeated .A.ByIdEntry by_id = 1 [json_name = 'byId'];
        message ByIdEntry { option map_entry = true; int32 key = 1; A value = 2; } }";
    let short = "syntax = \"proto3\";\n\nmessage A {\n  map<int32, A> by_id = 1;\n}\n";
    assert_eq!(schema(spelled_out).canonical(), short);
}

#[test]
fn an_entry_stays_spelled_out_if_no_map_can_have_its_key() {
    for key in ["float", "double", "bytes", "A"] {
        let text = format!(
            "syntax = 'proto3'; message A {{ repeated ZEntry z = 1;
            message ZEntry {{ option map_entry = true; {key} key = 1; int32 value = 2; }} }}"
        );
        let given = schema(&text);
        for printed in [
            given.canonical(),
            &given.normalized(&Budget::new()).unwrap(),
        ] {
            assert!(printed.contains("message ZEntry"), "{printed}");
            schema(printed);
        }
    }
}

#[test]
fn an_entry_that_no_map_can_have_is_an_ordinary_message() {
    for fields in [
        "int32 value = 2;",
        "int32 key = 1; int32 value = 3;",
        "double key = 1; int32 value = 2;",
    ] {
        let given = schema(&format!(
            "syntax = 'proto3'; message A {{ repeated ZEntry z = 1;
            message ZEntry {{ option map_entry = true; {fields} }} }}"
        ));
        assert!(given.sample(None).is_some(), "{fields}");
        let record = given.encode(r#"{"z":[{"value":7}]}"#, None).unwrap();
        let shown = given.show(&record).unwrap().text;
        assert_eq!(given.encode(&shown, None).unwrap(), record, "{shown}");
        assert!(shown.contains('7'), "{shown}");
    }
}

#[test]
fn a_descriptor_has_no_options_if_two_of_them_share_a_number() {
    let text = "syntax = 'proto2'; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { optional A rule = 5000; optional float limit = 5000; }
        message A { optional int32 a = 1 [(limit) = 1, (rule) = { a: 1 }]; }";
    let serialized = schema(text).formatted("serialized", &Budget::new());
    let again = schema(&serialized.unwrap().unwrap());
    assert!(again.canonical().contains("optional int32 a = 1;"));
}

#[test]
fn normalization_sorts_fields_and_keeps_the_positions_of_messages() {
    let text =
        "syntax = 'proto3'; message A { map<int32, B> z = 2; message B {} map<int32, B> y = 1; }";
    assert_eq!(
        schema(text).normalized(&Budget::new()).unwrap(),
        "syntax = \"proto3\";\n\nmessage A {\n  map<int32, .A.B> y = 1;\n  message B {}\n  map<int32, .A.B> z = 2;\n}\n"
    );
}

#[test]
fn each_built_in_file_can_be_imported() {
    let names = include_str!("built_in.txt")
        .lines()
        .filter_map(|it| it.strip_prefix("// file "));
    let imports: Vec<_> = names.map(|it| format!("import '{it}';")).collect();
    assert_eq!(imports.len(), 20);
    schema(&(imports.concat() + "import 'google/protobuf/api.proto';"));
}

#[test]
fn mistakes_are_named() {
    let importing = [
        ("a.proto", "import 'b.proto';"),
        ("b.proto", "import 'a.proto';"),
    ];
    for (text, why) in [
        ("import '/etc/passwd';", "invalid"),
        (
            "import 'other.proto';",
            "the import other.proto is not among the references",
        ),
        ("import 'a.proto';", "the import of a.proto is circular"),
        ("message A { optional B b = 1; }", "name 'B' is not defined"),
        (
            "/* é */\nmessage A { optional int32 = 1; }",
            "at line 2, column 28",
        ),
        ("{\"type\":\"string\"}", "line 1, column 1"),
    ] {
        let refusal = parse(Protobuf, text, &importing).err().unwrap().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
    schema("option (unknown).part = 1; option no_such = true;");
}

#[rustfmt::skip]
const CHANGES: &[[&str; 3]] = &[
    ["int32 a = 1; string b = 2;", "E renamed = 1; bytes b = 2; bool c = 3; enum E { X = 0; }", ""],
    ["int32 a = 1; oneof o { int32 b = 2; }", "oneof p { int32 a = 1; int32 c = 3; }", ""],
    ["int32 a = 1;", "repeated int32 a = 1;", ""],
    ["int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"],
    ["bytes a = 1;", "A a = 1;", "FIELD_KIND_CHANGED"],
    ["map<int32, int32> a = 1;", "map<int64, string> b = 1;", "FIELD_SCALAR_KIND_CHANGED"],
    ["optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"],
    ["B a = 1; message B {}", "C a = 1; message C {}", "FIELD_NAMED_TYPE_CHANGED MESSAGE_REMOVED"],
    ["oneof o { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; }", "ONEOF_FIELD_REMOVED"],
    ["oneof o { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; } int32 b = 2;", "ONEOF_FIELD_REMOVED"],
    ["int32 a = 1; int32 b = 2;", "oneof o { int32 a = 1; int32 b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"],
    ["int32 a = 1; oneof o { int32 b = 2; }", "oneof o { int32 a = 1; int32 b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF"],
];

#[test]
fn fields_are_compared_by_number() {
    let file = |fields| format!("syntax = 'proto3'; message A {{ {fields} A next = 9; }}");
    for [old, new, rules] in CHANGES {
        assert_eq!(
            broken_rules(Protobuf, &file(old), &file(new)),
            *rules,
            "{old} {new}"
        );
    }
    let required = "message A { required int32 a = 1; }";
    let empty = "message A {}";
    assert_eq!(
        broken_rules(Protobuf, empty, required),
        "REQUIRED_FIELD_ADDED"
    );
    assert_eq!(
        broken_rules(Protobuf, required, empty),
        "REQUIRED_FIELD_REMOVED"
    );
    assert_eq!(
        broken_rules(Protobuf, "package a;", "package b;"),
        "PACKAGE_CHANGED"
    );
}

#[test]
fn a_record_names_its_message_by_position() {
    let schema = schema(ORDER);
    assert_eq!(
        schema.decode(b"\0\x10\x07").unwrap(),
        r#"{"lineItems":{},"id":"7"}"#
    );
    // This writer has counted the entry of the map as the first message within Order.
    assert_eq!(
        schema.decode(b"\x04\0\x02\x0a\x01\x01").unwrap(),
        r#"{"sizes":[-1]}"#
    );
    assert!(schema.decode(b"\x02\x02").is_err());
}
