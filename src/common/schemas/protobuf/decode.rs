//! Prints a record in the JSON mapping of Protobuf.

use std::io;

use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use prost_types::DescriptorProto;
use serde_json::ser::Formatter;

use super::link::{Protobuf, without_panic};
use super::normalize::is_entry;
use super::print::is_map_entry;
use crate::context::Purpose;
use crate::framing::read_zigzag;
use crate::limits::{Invalid, invalid, output_bytes_max, shortened};

/// The deepest nesting of the JSON, and of a message path. A limit is needed because an `Any` can
/// contain another one without end.
const DEPTH_MAX: usize = 100;

/// Returns the JSON and the full name of the message.
pub(crate) fn decode(
    schema: &Protobuf,
    mut data: &[u8],
    purpose: Purpose,
) -> Result<(String, String), Invalid> {
    let path = read_path(&mut data).unwrap_or_default();
    without_panic(|| {
        let message = read_message(schema, &path, data)?;
        if purpose == Purpose::Editing && has_unknown_fields(&message) {
            return invalid("it has fields that the schema lacks");
        }
        let mut out = Bounded(Vec::new(), output_bytes_max(data));
        let mut serializer = serde_json::Serializer::with_formatter(&mut out, Depth(0));
        let options = SerializeOptions::new().skip_default_fields(false);
        let written = message.serialize_with_options(&mut serializer, &options);
        written.map_err(|why| Invalid::Other(shortened(&why.to_string())))?;
        Ok((
            String::from_utf8_lossy(&out.0).into_owned(),
            message.descriptor().full_name().to_owned(),
        ))
    })
}

/// Reads the path of indexes that selects the message type. The data begins with their count; a
/// count of 0 means the first message.
fn read_path(data: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || usize::try_from(read_zigzag(data)?).ok();
    match next()? {
        0 => Some(vec![0]),
        count @ ..=DEPTH_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

/// Decodes `data` as the message at `path`. Serializers differ in whether they count the entry
/// messages of maps, so a path can have several candidates. The first one that decodes without
/// unknown fields wins, and the numbering of the stored text is tried first.
fn read_message(schema: &Protobuf, path: &[usize], data: &[u8]) -> Result<DynamicMessage, Invalid> {
    let read = |it: &MessageDescriptor| {
        DynamicMessage::decode(it.clone(), data)
            .map_err(|why| Invalid::Other(shortened(&why.to_string())))
    };
    let countings: [fn(&DescriptorProto) -> bool; 3] =
        [|it| !is_map_entry(it), |_| true, |it| !is_entry(it)];
    let mut candidates = Vec::from_iter(
        countings
            .into_iter()
            .filter_map(|it| find(schema, path, it)),
    );
    candidates.dedup();
    match &candidates[..] {
        [] => invalid("it names no message of the schema"),
        [only] => read(only),
        [first, ..] => candidates
            .iter()
            .flat_map(read)
            .find(|it| !has_unknown_fields(it))
            .map_or_else(|| read(first), Ok),
    }
}

fn has_unknown_fields(message: &DynamicMessage) -> bool {
    let has_any = |value: &Value| {
        let entries = value.as_map().into_iter().flat_map(|it| it.values());
        let all = entries
            .chain(value.as_list().unwrap_or_default())
            .chain([value]);
        all.filter_map(Value::as_message).any(has_unknown_fields)
    };
    message.unknown_fields().next().is_some() || message.fields().any(|it| has_any(it.1))
}

/// The message at `path`, when only the nested messages that `counts` accepts are numbered.
fn find(
    schema: &Protobuf,
    path: &[usize],
    counts: fn(&DescriptorProto) -> bool,
) -> Option<MessageDescriptor> {
    let (first, rest) = path.split_first()?;
    let mut written = schema.written.message_type.get(*first)?;
    let mut linked = schema.linked.messages().nth(*first)?;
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

/// An output buffer with a size limit, beyond which writes fail.
struct Bounded(Vec<u8>, usize);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > self.1 {
            Err(io::Error::other("it is too large as JSON"))
        } else {
            self.0.write(bytes)
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A compact JSON formatter that counts the nesting of objects, and fails beyond `DEPTH_MAX`.
struct Depth(usize);

impl Formatter for Depth {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX {
            Err(io::Error::other("it is nested too deeply"))
        } else {
            out.write_all(b"{")
        }
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 -= 1;
        out.write_all(b"}")
    }
}
