//! Random Protobuf files, and random messages in the binary encoding.

use barnabas_os::random::TestRng;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage,
    SerializeOptions, Value,
};

use crate::framing::write_zigzag;
use crate::json::Json;
use crate::limits::Budget;
use crate::round_trip_test::{
    VALUES_PER_SCHEMA, bytes, double, float, for_each_seed, integer, pick, reprinted, text,
};
use crate::schema::Format;
use crate::testkit::parse;

/// Each type with the defaults that it may get.
#[rustfmt::skip]
const TYPES: [(&str, &[&str]); 19] = [
    ("double", &["-inf", "nan", "1e300", "-0.0", "5e-324"]), ("float", &["0.1", "inf", "3.4028235e38"]),
    ("int32", &["-0x80000000"]), ("int64", &["-9223372036854775808"]), ("uint32", &["017"]),
    ("uint64", &["18446744073709551615"]), ("sint32", &[]), ("sint64", &[]), ("fixed32", &[]),
    ("fixed64", &[]), ("sfixed32", &[]), ("sfixed64", &[]), ("bool", &["true"]),
    ("string", &["''", r#"'é\0\n"\\ // \''"#]), ("bytes", &[r"'\001\377'", r#"'"\\\'?'"#]),
    ("E", &["LOW"]), ("A", &[]), ("B", &[]), ("A.N", &[]),
];

#[rustfmt::skip]
const WELL_KNOWN: [&str; 14] = [
    "Any", "Any", "Timestamp", "Duration", "FieldMask", "Struct", "Value", "ListValue", "NullValue",
    "Empty", "DoubleValue", "FloatValue", "UInt64Value", "BytesValue",
];

#[rustfmt::skip]
const OPTIONS: [&str; 14] = [
    "deprecated = true", "json_name = 'é \"'", "(unknown) = -1e400", "(unknown).a.b = 1e400",
    "(unknown) = { a: [1, -2.5e-3] b { c: 'x\\377' } [p.e]: -nan }", "(unknown) = -0", "(unknown) = {}",
    "(rule).low = -1e-7", "(rule) = { tags: ['b', 'a'] low: 1e30 }", "(rule).tags = '\\0'",
    "(rule) = { inner { low: -inf } tags: [] }", "(rule) = { low: nan }", "(limit) = -0.0", "(limit) = -1e39",
];

#[rustfmt::skip]
const FURTHER_DECLARATIONS: [&str; 8] = [
    "",
    "service S { option deprecated = true; rpc R (stream A) returns (B) { option (unknown) = 1; } }",
    "option java_package = 'a\\tb'; option optimize_for = SPEED; option (unknown) = -1.5e-9;",
    "enum Other { NONE = 0 [deprecated = true]; reserved -5 to -1, 9 to max; reserved 'X'; }",
    "message Spelled { repeated ZEntry z = 2; map<int32, A> y = 1; message Last {}
        message ZEntry { option map_entry = true; optional int32 key = 1; optional E value = 2; } }",
    "message Maps { oneof o { A a = 4; B b = 1; } map<bool, E> z = 3; message In {} map<bool, In> y = 2; }",
    "message Scope { extend google.protobuf.MessageOptions { optional Rule own = 5002; }
        message In { option (own) = { inner { tags: 'a' } }; } }",
    "message message { optional .google.protobuf.Empty optional = 1; repeated bytes default = 2; }",
];

#[test]
fn a_random_message_is_written_as_it_was_read() {
    for_each_seed(100, |random| {
        let source = random_schema(random);
        let Ok(schema) =
            parse(Format::Protobuf, &source, &[]).inspect_err(|why| println!("skipped: {why}"))
        else {
            return false;
        };
        reprinted(Format::Protobuf, &source, &schema);
        let protobuf = schema.as_protobuf().unwrap();
        let folded = protobuf.normalized(true, &Budget::new()).unwrap();
        assert!(parse(Format::Protobuf, &folded, &[]).is_ok(), "{folded}");
        for _ in 0..VALUES_PER_SCHEMA {
            let (name, path) = pick(
                random,
                &[("A", &[0][..]), ("B", &[2, 2]), ("A.N", &[4, 0, 0])],
            );
            let full_name = format!("{}.{name}", protobuf.linked.package_name());
            let pool = protobuf.linked.parent_pool();
            let of = pool
                .get_message_by_name(full_name.trim_start_matches('.'))
                .unwrap();
            let data = message(random, &of, 3);
            let shown = schema.decode(&[path, &data].concat()).unwrap();
            if let Some(usual) = usual_json(&of, &data) {
                let named = format!(r#""@type":"{}""#, of.full_name());
                let plain = shown.replace(&format!("{named},"), "").replace(&named, "");
                assert_eq!(Json::parse(&plain), Json::parse(&usual), "{source}");
            }
            let written = schema.encode(&shown, None);
            let written = written.unwrap_or_else(|why| panic!("{why}: {shown} of {source}"));
            let written = written
                .strip_prefix(path)
                .unwrap_or_else(|| panic!("{shown} of {source}"));
            assert_eq!(
                contents(&of, written),
                contents(&of, &data),
                "{shown} of {source}"
            );
        }
        true
    });
}

/// Most of these are valid.
pub(crate) fn random_schema(random: &mut TestRng) -> String {
    let is_proto3 = random.chance_one_in(2);
    FileMaker { random, is_proto3 }.file()
}

struct FileMaker<'a> {
    random: &'a mut TestRng,
    is_proto3: bool,
}

impl FileMaker<'_> {
    fn file(&mut self) -> String {
        let syntax = if self.is_proto3 { 3 } else { 2 };
        let package = pick(self.random, &["", "package p;", "package my-db.q;"]);
        let imports = [
            "any",
            "timestamp",
            "duration",
            "field_mask",
            "struct",
            "empty",
            "wrappers",
            "descriptor",
        ];
        let imports = imports
            .map(|it| format!("import 'google/protobuf/{it}.proto';"))
            .concat();
        let [nested, first, second] = [(); 3].map(|()| self.fields());
        let constants = pick(
            self.random,
            &[
                "HIGH = 7; LOW = -1;",
                "LOW = 1;",
                "option allow_alias = true; LOW = 0;",
            ],
        );
        let further = pick(self.random, &FURTHER_DECLARATIONS);
        let [range, extension] = if self.is_proto3 {
            ["reserved 100 to max, 50; reserved 'z', 'y';", ""]
        } else {
            [
                "extensions 100 to max;",
                "extend A { repeated sint32 more = 100; }",
            ]
        };
        format!(
            "syntax = 'proto{syntax}'; {package} {imports}
            message A {{ message N {{ {nested} }} {first} {range} }}
            message B {{ {second} }}
            enum E {{ ZERO = 0; {constants} }} {extension} {further}
            message Rule {{ optional double low = 1; repeated string tags = 2; optional Rule inner = 3; }}
            extend google.protobuf.FieldOptions {{ optional Rule rule = 5000; optional float limit = 5001; }}"
        )
    }

    fn fields(&mut self) -> String {
        let mut out = String::new();
        let mut numbers = vec![1, 2, 3, 4, 16, 17];
        for name in ["id", "user_id", "userId", "_id", "value"] {
            if self.random.chance_one_in(2) {
                let number = numbers.swap_remove(self.random.next_below(numbers.len()));
                out += &self.field(name, number);
            }
        }
        out
    }

    fn field(&mut self, name: &str, number: u32) -> String {
        let well_known = format!("google.protobuf.{}", pick(self.random, &WELL_KNOWN));
        let (of, defaults) = if self.random.chance_one_in(3) {
            (well_known.as_str(), &[][..])
        } else {
            pick(self.random, &TYPES)
        };
        let option = pick(self.random, &OPTIONS);
        let options = if self.random.chance_one_in(3) {
            format!("[{option}]")
        } else {
            String::new()
        };
        let rest = format!("{name} = {number} {options};");
        match self.random.next_below(9) {
            0 => format!("repeated {of} {rest}"),
            1 => format!(
                "map<{}, {of}> {rest}",
                pick(self.random, &["string", "bool", "sint64", "fixed32"])
            ),
            2 => format!(
                "oneof of_{number} {{ {of} {rest} bool not_{number} = {}; }}",
                number + 20
            ),
            3 if !self.is_proto3 => {
                format!("repeated group G{number} = {number} {{ optional {of} {rest} }}")
            }
            4 | 5 if !self.is_proto3 && !defaults.is_empty() => {
                format!(
                    "required {of} {name} = {number} [default = {}];",
                    pick(self.random, defaults)
                )
            }
            4.. if self.is_proto3 => format!("{of} {rest}"),
            _ => format!("optional {of} {rest}"),
        }
    }
}

fn message(random: &mut TestRng, of: &MessageDescriptor, depth: usize) -> Vec<u8> {
    let mut out = Vec::new();
    if of.name() == "Any" && depth > 0 && !random.chance_one_in(4) {
        let is_usable =
            |it: &MessageDescriptor| it.name().len() == 1 || WELL_KNOWN.contains(&it.name());
        let known = Vec::from_iter(of.parent_pool().all_messages().filter(is_usable));
        let packed = &known[random.next_below(known.len())];
        delimited(
            1,
            format!("example.com/{}", packed.full_name()).as_bytes(),
            &mut out,
        );
        delimited(2, &message(random, packed, depth - 1), &mut out);
        return out;
    }
    for field in of.fields() {
        let count = match field.cardinality() {
            Cardinality::Required => 1,
            _ if depth == 0 => 0,
            _ if of.is_map_entry() => 1,
            Cardinality::Repeated => random.next_below(3),
            Cardinality::Optional => random.next_below(2),
        };
        for _ in 0..count {
            write_field(random, &field, depth, &mut out);
        }
    }
    // This is an extension of some messages, and unknown to the others.
    if random.chance_one_in(8) {
        encode_key(100, WireType::Varint, &mut out);
        out.push(5);
    }
    out
}

fn write_field(random: &mut TestRng, field: &FieldDescriptor, depth: usize, out: &mut Vec<u8>) {
    let number = field.number();
    let kind = field.kind();
    if kind.wire_type() != WireType::LengthDelimited {
        encode_key(number, kind.wire_type(), out);
    }
    match kind {
        Kind::Double => out.extend(double(random).to_le_bytes()),
        Kind::Float => out.extend(float(random).to_le_bytes()),
        Kind::Int32 => encode_varint(integer(random, 32).cast_unsigned(), out),
        Kind::Uint32 => encode_varint(integer(random, 32).cast_unsigned() & 0xffff_ffff, out),
        Kind::Int64 | Kind::Uint64 => encode_varint(integer(random, 64).cast_unsigned(), out),
        Kind::Sint32 => write_zigzag(integer(random, 32), out),
        Kind::Sint64 => write_zigzag(integer(random, 64), out),
        Kind::Fixed32 | Kind::Sfixed32 => out.extend(&integer(random, 32).to_le_bytes()[..4]),
        Kind::Fixed64 | Kind::Sfixed64 => out.extend(integer(random, 64).to_le_bytes()),
        Kind::Bool => out.push(pick(random, &[0, 1])),
        Kind::Enum(_) => encode_varint(pick(random, &[0, 0, 1, 7, u64::MAX]), out),
        Kind::String if random.chance_one_in(6) => delimited(number, b"@bytes", out),
        Kind::String => delimited(number, text(random).as_bytes(), out),
        Kind::Bytes => {
            let length = random.next_below(4);
            delimited(number, &bytes(random, length), out);
        }
        Kind::Message(of) if field.is_group() => {
            encode_key(number, WireType::StartGroup, out);
            out.extend(message(random, &of, depth - 1));
            encode_key(number, WireType::EndGroup, out);
        }
        Kind::Message(of) if field.is_map() => delimited(number, &message(random, &of, depth), out),
        Kind::Message(of) => delimited(number, &message(random, &of, depth - 1), out),
    }
}

fn delimited(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend(bytes);
}

/// The JSON of prost-reflect, if that library reads it as the same message. Ours must equal it.
fn usual_json(of: &MessageDescriptor, data: &[u8]) -> Option<String> {
    let message = DynamicMessage::decode(of.clone(), data).unwrap();
    let mut json = Vec::new();
    let options = SerializeOptions::new().skip_default_fields(false);
    message
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .ok()?;
    let read =
        DynamicMessage::deserialize(of.clone(), &mut serde_json::Deserializer::from_slice(&json))
            .ok()?;
    let is_exact = contents(of, &read.encode_to_vec()) == contents(of, data);
    String::from_utf8(json)
        .ok()
        .filter(|it| is_exact && !it.contains("@bytes"))
}

/// All that a reader can learn from the data, as a text that does not depend on the encoding.
fn contents(of: &MessageDescriptor, data: &[u8]) -> String {
    describe(&Value::Message(
        DynamicMessage::decode(of.clone(), data).unwrap(),
    ))
}

fn describe(value: &Value) -> String {
    if let Some(items) = value.as_list() {
        return format!("{:?}", Vec::from_iter(items.iter().map(describe)));
    }
    let mut parts = Vec::new();
    if let Some(entries) = value.as_map() {
        parts.extend(
            entries
                .iter()
                .map(|(key, it)| format!("{key:?}: {}", describe(it))),
        );
        parts.sort();
    } else if let Some(message) = value.as_message() {
        let of = message.descriptor();
        let url = message.get_field_by_name("type_url");
        let name = url
            .as_ref()
            .and_then(|it| it.as_str()?.strip_prefix("example.com/"));
        if let Some(packed) = name.and_then(|it| of.parent_pool().get_message_by_name(it)) {
            let data = message.get_field_by_number(2).unwrap();
            return format!("{url:?} {}", contents(&packed, data.as_bytes().unwrap()));
        }
        for field in of
            .fields()
            .filter(|it| !it.supports_presence() || message.has_field(it))
        {
            parts.push(format!(
                "{}: {}",
                field.number(),
                describe(&message.get_field(&field))
            ));
        }
        parts.extend(message.extensions().map(|it| describe(it.1)));
        parts.extend(message.unknown_fields().map(|it| format!("{it:?}")));
    } else {
        return format!("{value:?}");
    }
    format!("{{{}}}", parts.join(", "))
}
