//! Random Avro schemas, and random values in the binary encoding that Avro's libraries write.

use barnabas_os::random::TestRng;

use super::model::{Avro, Body, Kind, Type, TypeId};
use crate::framing::write_zigzag;
use crate::json::Json;
use crate::limits::Budget;
use crate::round_trip_test::{
    VALUES_PER_SCHEMA, bytes, double, float, for_each_seed, integer, pick, reprinted, text,
};
use crate::schema::{Age, Format};
use crate::testkit::parse;

/// The names of fields and the keys of maps. Most are also names of branches.
const MEMBERS: [&str; 7] = ["id", "int", "string", "map", "null", "A", "B"];

#[rustfmt::skip]
const SIMPLE_TYPES: [&str; 17] = [
    "'null'", "'boolean'", "'int'", "'long'", "'float'", "'double'", "'bytes'", "'string'",
    "{'type':'int','logicalType':'date'}",
    "{'type':'int','logicalType':'time-millis'}",
    "{'type':'long','logicalType':'timestamp-micros','z':[1e400,-0,{'b':1,'a':1.50}]}",
    "{'type':'string','logicalType':'uuid'}",
    "{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}",
    "{'type':'bytes','logicalType':'decimal','precision':60,'scale':50}",
    "{'type':'bytes','logicalType':'decimal','precision':77}",
    "{'type':'bytes','logicalType':'decimal','precision':9,'scale':-1}",
    "{'type':'map','values':'string'}",
];

#[test]
fn a_random_record_is_written_as_it_was_read() {
    for_each_seed(1000, |random| {
        let source = random_schema(random);
        let Ok(schema) = parse(Format::Avro, &source, &[]) else {
            return false;
        };
        let printed = reprinted(Format::Avro, &source, &schema);
        let avro = &super::parse(&source, &[], Age::New, &Budget::new()).unwrap();
        for _ in 0..VALUES_PER_SCHEMA {
            let mut value = ValueMaker {
                random,
                avro,
                out: Vec::new(),
                is_valid: true,
            };
            if value.root().is_none() {
                continue;
            }
            let shown = schema.decode(&value.out).unwrap();
            match schema.encode(&shown, None) {
                Ok(written) => assert_eq!(written, value.out, "{shown} of {source}"),
                Err(why) => assert!(!value.is_valid, "{why}: {shown} of {source}"),
            }
            for other in &printed {
                assert_eq!(other.decode(&value.out).as_ref(), Ok(&shown), "{source}");
            }
        }
        true
    });
}

/// Most of these are valid.
pub(crate) fn random_schema(random: &mut TestRng) -> String {
    let mut maker = SchemaMaker {
        random,
        names: Vec::new(),
    };
    maker.any(4, true).replace('\'', "\"")
}

struct SchemaMaker<'a> {
    random: &'a mut TestRng,
    /// The full names of the types whose definitions have begun, with a dot even without a
    /// namespace.
    names: Vec<String>,
}

impl SchemaMaker<'_> {
    fn any(&mut self, depth: usize, may_be_union: bool) -> String {
        match self.random.next_below(if depth == 0 { 3 } else { 12 }) {
            0 if !self.names.is_empty() => {
                format!("'{}'", self.names[self.random.next_below(self.names.len())])
            }
            0..3 => pick(self.random, &SIMPLE_TYPES).to_owned(),
            3 => format!("{{'type':'array','items':{}}}", self.any(depth - 1, true)),
            4 => format!("{{'type':'map','values':{}}}", self.any(depth - 1, true)),
            5 if may_be_union => format!("['null',{}]", self.any(depth - 1, false)),
            6..9 if may_be_union => {
                let count = 1 + self.random.next_below(4);
                let branches = Vec::from_iter((0..count).map(|_| self.any(depth - 1, false)));
                format!("[{}]", branches.join(","))
            }
            _ => self.named(depth),
        }
    }

    fn named(&mut self, depth: usize) -> String {
        let namespace = pick(self.random, &["", "a", "a.b"]);
        let name = format!(
            "{namespace}.{}",
            pick(self.random, &["A", "B", "C", "record"])
        );
        if self.names.contains(&name) {
            return format!("'{name}'");
        }
        self.names.push(name.clone());
        let size = pick(self.random, &[0, 3, 16, 20]);
        let body = match self.random.next_below(8) {
            0 => "'type':'enum','symbols':['A','NaN','abcd'],'default':'A'".to_owned(),
            1 => format!("'type':'fixed','size':{size}"),
            2 => format!("'type':'fixed','size':{size},'logicalType':'decimal','precision':39"),
            _ => format!("'type':'record','fields':[{}]", self.fields(depth)),
        };
        let extra = pick(
            self.random,
            &["", "", ",'doc':''", ",'aliases':['Z','.Z','a.Y']"],
        );
        format!("{{'name':'{name}',{body}{extra}}}")
    }

    fn fields(&mut self, depth: usize) -> String {
        let mut fields = Vec::new();
        for name in MEMBERS {
            if self.random.chance_one_in(4) {
                let of = self.any(depth - 1, true);
                let default = match of.as_str() {
                    "'double'" => ",'default':'-Infinity'",
                    "'bytes'" => ",'default':'\\u00ff'",
                    _ if of.starts_with("['null'") => ",'default':null",
                    _ => "",
                };
                fields.push(format!("{{'name':'{name}','type':{of}{default}}}"));
            }
        }
        fields.join(",")
    }
}

struct ValueMaker<'a> {
    random: &'a mut TestRng,
    avro: &'a Avro,
    out: Vec<u8>,
    /// Whether all strings are UTF-8 and all values fit their logical types.
    is_valid: bool,
}

impl ValueMaker<'_> {
    /// Returns `None` if a recursion has not ended.
    fn root(&mut self) -> Option<()> {
        let root = &self.avro.types[self.avro.root];
        if root.keyword() == "bytes" {
            self.out = self.bytes(root, None);
            return Some(());
        }
        self.value(self.avro.root, 12)
    }

    fn count(&mut self, count: usize) {
        write_zigzag(count as i64, &mut self.out);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend(bytes);
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let of = &self.avro.types[id];
        match &of.kind {
            Kind::Primitive(name) => self.primitive(of, name),
            Kind::Array(items) | Kind::Map(items) => {
                let count = self.random.next_below(3);
                let first = self.random.next_below(MEMBERS.len() - 1);
                self.count(count);
                for key in &MEMBERS[first..first + count] {
                    if of.keyword() == "map" {
                        self.sized(key.as_bytes());
                    }
                    self.value(*items, depth)?;
                }
                self.out.extend((count > 0).then_some(0));
            }
            Kind::Union(branches) => {
                let index = self.random.next_below(branches.len());
                self.count(index);
                self.value(branches[index], depth)?;
            }
            Kind::Named(named) => match &named.body {
                Body::Record { fields, .. } => {
                    fields
                        .values()
                        .try_for_each(|it| self.value(it.of, depth))?;
                }
                Body::Enum { symbols, .. } => {
                    let index = self.random.next_below(symbols.len());
                    self.count(index);
                }
                Body::Fixed(size) => {
                    let bytes = self.bytes(of, Some(size.unsigned_abs() as usize));
                    self.out.extend(bytes);
                }
            },
        }
        Some(())
    }

    fn primitive(&mut self, of: &Type, name: &str) {
        match name {
            "boolean" => self.out.push(pick(self.random, &[0, 1])),
            "int" | "long" => {
                let number = integer(self.random, if name == "int" { 32 } else { 64 });
                let is_time = of.logical_type() == Some("time-millis");
                self.is_valid &= !is_time || (0..86_400_000).contains(&number);
                write_zigzag(number, &mut self.out);
            }
            "float" => self.out.extend(float(self.random).to_le_bytes()),
            "double" => self.out.extend(double(self.random).to_le_bytes()),
            "string" if self.random.chance_one_in(20) => {
                self.is_valid = false;
                self.sized(b"K\xf6ln");
            }
            "string" if self.random.chance_one_in(3) => {
                self.sized(b"123e4567-e89b-12d3-a456-426614174000");
            }
            "string" => {
                self.is_valid &= of.logical_type().is_none();
                let text = text(self.random);
                self.sized(text.as_bytes());
            }
            "bytes" => {
                let bytes = self.bytes(of, None);
                self.sized(&bytes);
            }
            _ => {}
        }
    }

    fn bytes(&mut self, of: &Type, size: Option<usize>) -> Vec<u8> {
        let length = size.unwrap_or_else(|| pick(self.random, &[0, 1, 3, 3, 16, 18]));
        let mut bytes = bytes(self.random, length);
        if let Some(precision) = of
            .properties
            .get("precision")
            .and_then(Json::as_number::<usize>)
        {
            self.is_valid &= length > 0 && (length <= 3 || precision > 38);
            // Libraries write no first byte that only repeats the sign.
            match &mut bytes[..] {
                [first @ (0 | 0xff), _, ..] => *first = 1,
                [only] if *only < 0x40 => *only = 0,
                _ => {}
            }
        }
        bytes
    }
}
