//! Prints Avro's binary encoding as plain JSON: a union is its value, a decimal is a number, and
//! other bytes are in base64.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::model::{Avro, Body, Kind, Type, TypeId};
use super::parse::double;
use crate::context::Purpose;
use crate::framing::read_zigzag;
use crate::json::Quoted;
use crate::limits::{Invalid, deeper, invalid, output_bytes_max};

pub(crate) fn decode(avro: &Avro, data: &[u8], purpose: Purpose) -> Result<String, Invalid> {
    let mut decoder = Decoder {
        avro,
        data,
        purpose,
        out: String::new(),
        out_bytes_max: output_bytes_max(data),
    };
    let root = &avro.types[avro.root];
    match root.keyword() {
        // Confluent's serializers write a top-level `bytes` value without a length.
        "bytes" => decoder.bytes(root, data.len())?,
        _ => decoder.value(avro.root, 0)?,
    }
    match decoder.data.len() {
        0 => Ok(decoder.out),
        left => invalid(format!("{left} bytes follow the value")),
    }
}

struct Decoder<'a> {
    avro: &'a Avro,
    data: &'a [u8],
    purpose: Purpose,
    out: String,
    out_bytes_max: usize,
}

fn too_short() -> Invalid {
    Invalid::Other("it ends in the middle of a value".to_owned())
}

impl<'a> Decoder<'a> {
    fn write(&mut self, text: impl Display) -> Result<(), Invalid> {
        let _ = write!(self.out, "{text}");
        if self.out.len() > self.out_bytes_max {
            invalid("it is too large as JSON")
        } else {
            Ok(())
        }
    }

    fn long(&mut self) -> Result<i64, Invalid> {
        read_zigzag(&mut self.data).ok_or_else(too_short)
    }

    /// Reads a length or an index, which must not be negative.
    fn count(&mut self) -> Result<usize, Invalid> {
        usize::try_from(self.long()?).or_else(|_| invalid("a length or an index is negative"))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Invalid> {
        self.data.split_off(..length).ok_or_else(too_short)
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], Invalid> {
        self.take(N)?.try_into().map_err(|_| too_short())
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Invalid> {
        let of = &self.avro.types[id];
        let depth = deeper(depth)?;
        match &of.kind {
            Kind::Primitive(name) => self.primitive(of, name),
            Kind::Array(items) => self.blocks(['[', ']'], &|it| it.value(*items, depth)),
            Kind::Map(values) => self.blocks(['{', '}'], &|it| {
                it.string()?;
                it.write(':')?;
                it.value(*values, depth)
            }),
            Kind::Union(branches) => match branches.get(self.count()?) {
                Some(branch)
                    if self.purpose == Purpose::Editing
                        && self.avro.has_choice(branches)
                        && self.avro.types[*branch].keyword() != "null" =>
                {
                    self.write(format_args!(
                        "{{{}:",
                        Quoted(self.avro.types[*branch].full_name())
                    ))?;
                    self.value(*branch, depth)?;
                    self.write('}')
                }
                Some(branch) => self.value(*branch, depth),
                None => invalid("a union has no branch with this index"),
            },
            Kind::Named(named) => match &named.body {
                Body::Fixed(size) => self.bytes(of, size.unsigned_abs() as usize),
                Body::Enum { symbols, .. } => match symbols.get_index(self.count()?) {
                    Some(symbol) => self.write(Quoted(symbol)),
                    None => invalid("an enum has no symbol with this index"),
                },
                Body::Record { fields, .. } => {
                    self.write('{')?;
                    for (at, (name, field)) in fields.iter().enumerate() {
                        let comma = if at == 0 { "" } else { "," };
                        self.write(format_args!("{comma}{}:", Quoted(name)))?;
                        self.value(field.of, depth)?;
                    }
                    self.write('}')
                }
            },
        }
    }

    fn primitive(&mut self, of: &Type, name: &str) -> Result<(), Invalid> {
        let text = match name {
            "boolean" => (self.take_array()? != [0]).to_string(),
            "int" | "long" => self.long()?.to_string(),
            // Converting through text keeps the shortest digits. A cast to `f64` would print 0.1 as
            // 0.10000000149011612.
            "float" => {
                let digits = f32::from_le_bytes(self.take_array()?).to_string();
                double(digits.parse().unwrap_or(f64::NAN)).to_string()
            }
            "double" => double(f64::from_le_bytes(self.take_array()?)).to_string(),
            "string" => return self.string(),
            "bytes" => {
                let length = self.count()?;
                return self.bytes(of, length);
            }
            _ => "null".to_owned(),
        };
        self.write(text)
    }

    fn string(&mut self) -> Result<(), Invalid> {
        let length = self.count()?;
        let text = String::from_utf8_lossy(self.take(length)?);
        self.write(Quoted(&text))
    }

    fn bytes(&mut self, of: &Type, length: usize) -> Result<(), Invalid> {
        let bytes = self.take(length)?;
        match decimal(of, bytes) {
            Some(number) => self.write(number),
            None => self.write(Quoted(&BASE64_STANDARD.encode(bytes))),
        }
    }

    /// Prints an array or a map. Avro encodes both as blocks, each with a count of items, and ends
    /// them with a count of 0. `item` decodes one item.
    fn blocks(
        &mut self,
        [open, close]: [char; 2],
        item: &dyn Fn(&mut Self) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        self.write(open)?;
        let mut comma = "";
        loop {
            let count = self.long()?;
            if count == 0 {
                return self.write(close);
            }
            if count < 0 {
                // A negative count is followed by the size of the block in bytes, which is not
                // needed here.
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.write(std::mem::replace(&mut comma, ","))?;
                item(self)?;
            }
        }
    }
}

/// The number in the bytes, if the type is a decimal and the number has at most 128 bits.
fn decimal(of: &Type, bytes: &[u8]) -> Option<String> {
    if of.properties.get("logicalType")?.as_str()? != "decimal" {
        return None;
    }
    let scale = of.properties.get("scale");
    let scale = usize::from(scale.map_or(Some(0), |it| it.as_number::<u8>())?);
    // The bytes are a big-endian two's complement number, which is sign-extended to 128 bits.
    let mut wide = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; 16];
    wide[16_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    let number = i128::from_be_bytes(wide);
    let digits = format!("{:0>1$}", number.unsigned_abs(), scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if number < 0 { "-" } else { "" };
    let point = if scale > 0 { "." } else { "" };
    Some(format!("{sign}{whole}{point}{fraction}"))
}
