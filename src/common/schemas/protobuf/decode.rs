//! Prints a record in the JSON mapping of Protobuf.

use std::io;

use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions};
use prost_types::DescriptorProto;
use serde_json::ser::Formatter;

use super::link::{Protobuf, without_panic};
use super::print::is_map_entry;
use crate::framing::read_zigzag;
use crate::limits::{Invalid, invalid, output_bytes_max, shortened};

/// An `Any` can contain another one without end.
const DEPTH_MAX: usize = 100;

/// Returns the JSON and the full name of the message.
pub(crate) fn decode(schema: &Protobuf, mut data: &[u8]) -> Result<(String, String), Invalid> {
    let path = read_path(&mut data).unwrap_or_default();
    without_panic(|| {
        let message = read_message(schema, &path, data)?;
        let mut out = Bounded(Vec::new(), output_bytes_max(data));
        let mut serializer = serde_json::Serializer::with_formatter(&mut out, Depth(0));
        let options = SerializeOptions::new().skip_default_fields(false);
        let written = message.serialize_with_options(&mut serializer, &options);
        written.map_err(|why| Invalid(shortened(&why.to_string())))?;
        Ok((
            String::from_utf8_lossy(&out.0).into_owned(),
            message.descriptor().full_name().to_owned(),
        ))
    })
}

/// The data begins with the number of indexes and the indexes. No index means the first message.
fn read_path(data: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || usize::try_from(read_zigzag(data)?).ok();
    match next()? {
        0 => Some(vec![0]),
        count @ ..=DEPTH_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

/// Some serializers count the entry of a `map` as a message, and others do not. Where that leaves two
/// messages, only one of them may fit the data.
fn read_message(schema: &Protobuf, path: &[usize], data: &[u8]) -> Result<DynamicMessage, Invalid> {
    let read =
        |it| DynamicMessage::decode(it, data).map_err(|why| Invalid(shortened(&why.to_string())));
    match (
        find(schema, path, |_| true),
        find(schema, path, |it| !is_map_entry(it)),
    ) {
        (Some(one), Some(other)) if one != other => {
            let why = format!(
                "its index stands for {} or {}, depending on its serializer",
                one.full_name(),
                other.full_name()
            );
            match [one, other].map(|it| {
                read(it)
                    .ok()
                    .filter(|it| it.unknown_fields().next().is_none())
            }) {
                [Some(only), None] | [None, Some(only)] => Ok(only),
                _ => invalid(why),
            }
        }
        (Some(only), _) | (_, Some(only)) => read(only),
        (None, None) => invalid("it names no message of the schema"),
    }
}

fn find(
    schema: &Protobuf,
    path: &[usize],
    counts: fn(&DescriptorProto) -> bool,
) -> Option<MessageDescriptor> {
    let (first, rest) = path.split_first()?;
    let (mut written, mut linked) = (
        schema.written.message_type.get(*first)?,
        schema.linked.messages().nth(*first)?,
    );
    for index in rest {
        let child = written
            .nested_type
            .iter()
            .zip(linked.child_messages())
            .filter(|it| counts(it.0))
            .nth(*index)?;
        (written, linked) = child;
    }
    Some(linked).filter(|it| !it.is_map_entry())
}

struct Bounded(Vec<u8>, usize);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.len() > self.1 {
            true => Err(io::Error::other("it is too large as JSON")),
            false => self.0.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Depth(usize);

impl Formatter for Depth {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 += 1;
        match self.0 > DEPTH_MAX {
            true => Err(io::Error::other("it is nested too deeply")),
            false => out.write_all(b"{"),
        }
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 -= 1;
        out.write_all(b"}")
    }
}
