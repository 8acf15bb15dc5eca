//! Whether a reader can read what a writer wrote. Fields are compared by number, and messages by their
//! names within the package.
//!
//! In error texts, `Comparison::fail` fills in the words READER, WRITER, PATH and DETAIL.

use std::collections::{BTreeSet, HashMap};

use prost_reflect::{
    Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::link::Protobuf;
use crate::comparison::{Compared, Comparison};

pub(crate) fn compare(it: &mut Comparison<'_>, reader: &Protobuf, writer: &Protobuf) -> Compared {
    let reader = &reader.linked;
    let writer = &writer.linked;
    it.begin_path("#");
    if reader.package_name() != writer.package_name() {
        let detail = format_args!(
            "'{}' and '{}'",
            reader.package_name(),
            writer.package_name()
        );
        it.fail(
            "PACKAGE_CHANGED",
            "READER has another package than WRITER: DETAIL",
            &detail,
        );
    }
    messages(it, reader.messages().collect(), writer.messages().collect())
}

/// Compares each message of the writer with the reader's message of the same name.
fn messages(
    it: &mut Comparison<'_>,
    read: Vec<MessageDescriptor>,
    written: Vec<MessageDescriptor>,
) -> Compared {
    read.iter()
        .try_for_each(|message| it.budget.spend_on(message.name()))?;
    let read: HashMap<_, _> = read.iter().map(|it| (it.name(), it)).collect();
    for writer in written.iter().filter(|it| !it.is_map_entry()) {
        match read.get(writer.name()) {
            Some(reader) => it.at(&writer.name(), |it| message(it, reader, writer))?,
            None => it.fail_at(
                writer.name(),
                "MESSAGE_REMOVED",
                "READER lacks the message that WRITER has at PATH",
            )?,
        }
    }
    Ok(())
}

fn message(
    it: &mut Comparison<'_>,
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
) -> Compared {
    it.once(
        (reader.descriptor_proto(), writer.descriptor_proto()),
        |it| {
            for oneof in reader.oneofs().filter(|it| !it.is_synthetic()) {
                it.at(&oneof.name(), |it| moves_into(it, &oneof, writer))?;
            }
            for field in reader.fields() {
                it.at(&field.number(), |it| match writer.get_field(field.number()) {
                Some(written) => fields(it, &field, &written),
                None => {
                    if field.cardinality() == Cardinality::Required {
                        let why = "READER requires the field 'DETAIL' at PATH, and WRITER lacks it";
                        it.fail("REQUIRED_FIELD_ADDED", why, &field.name());
                    }
                    Ok(())
                }
            })?;
            }
            removed_fields(it, reader, writer)?;
            messages(
                it,
                reader.child_messages().collect(),
                writer.child_messages().collect(),
            )
        },
    )
}

/// The declared oneof of a field. The synthetic oneof of a proto3 `optional` field does not count.
fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

/// Checks the fields that have moved into a oneof of the reader. The reader keeps only one field of
/// a oneof, so the writer must not be able to set two.
fn moves_into(
    it: &mut Comparison<'_>,
    oneof: &OneofDescriptor,
    writer: &MessageDescriptor,
) -> Compared {
    let written = oneof
        .fields()
        .filter_map(|it| writer.get_field(it.number()));
    let mut plain = 0;
    let mut oneofs = BTreeSet::new();
    for field in written {
        match oneof_of(&field) {
            Some(origin) => drop(oneofs.insert(origin.path().last().copied())),
            None => plain += 1,
        }
    }
    let why = "The oneof at PATH in READER has fields that WRITER can set together";
    if plain > 1 {
        it.fail("MULTIPLE_FIELDS_MOVED_TO_ONEOF", why, &"");
    } else if plain + oneofs.len() > 1 {
        it.fail("FIELD_MOVED_TO_EXISTING_ONEOF", why, &"");
    }
    Ok(())
}

/// Reports required fields that the reader lacks, and fields that have left a oneof of the writer.
fn removed_fields(
    it: &mut Comparison<'_>,
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
) -> Compared {
    let is_removed = |field: &FieldDescriptor| reader.get_field(field.number()).is_none();
    let mut fail = |field: &FieldDescriptor, rule, why| {
        it.at(&field.number(), |it| {
            if let Some(rule) = rule {
                it.fail(rule, why, &field.name());
            }
            Ok(())
        })
    };
    for field in writer.fields().filter(is_removed) {
        let rule =
            (field.cardinality() == Cardinality::Required).then_some("REQUIRED_FIELD_REMOVED");
        fail(
            &field,
            rule,
            "READER lacks the field 'DETAIL', which WRITER requires at PATH",
        )?;
    }
    let kept: BTreeSet<_> = reader.oneofs().map(|it| it.name().to_owned()).collect();
    for oneof in writer.oneofs().filter(|it| !it.is_synthetic()) {
        let has_left = |it: &FieldDescriptor| {
            reader
                .get_field(it.number())
                .is_some_and(|it| oneof_of(&it).is_none())
        };
        for field in oneof
            .fields()
            .filter(|it| kept.contains(oneof.name()) && has_left(it))
        {
            let why =
                "READER has the field 'DETAIL' outside of the oneof in which WRITER has it at PATH";
            fail(&field, Some("ONEOF_FIELD_REMOVED"), why)?;
        }
        // Removing a whole oneof is compatible, but removing only some of its fields is not.
        if kept.contains(oneof.name()) || !oneof.fields().all(|it| is_removed(&it)) {
            for field in oneof.fields().filter(is_removed) {
                let why = "READER lacks the field 'DETAIL', which is in a oneof of WRITER at PATH";
                fail(&field, Some("ONEOF_FIELD_REMOVED"), why)?;
            }
        }
    }
    Ok(())
}

/// The wire encoding of a field. Scalar types with the same encoding can be read as each other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Varint,
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
    Message,
    Group,
    Map,
}

fn encoding_of(field: &FieldDescriptor) -> Encoding {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            Encoding::Varint
        }
        Kind::Sint32 | Kind::Sint64 => Encoding::Zigzag,
        Kind::Fixed32 | Kind::Sfixed32 => Encoding::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Encoding::Fixed64,
        Kind::Float => Encoding::Float,
        Kind::Double => Encoding::Double,
        Kind::String | Kind::Bytes => Encoding::Bytes,
        Kind::Message(_) if field.is_map() => Encoding::Map,
        Kind::Message(_) if field.is_group() => Encoding::Group,
        Kind::Message(_) => Encoding::Message,
    }
}

/// The label, if the field is written with one.
fn label_of(field: &FieldDescriptor) -> Option<Cardinality> {
    let has_label = field.is_list()
        || field.field_descriptor_proto().proto3_optional()
        || (field.parent_file().syntax() == Syntax::Proto2 && oneof_of(field).is_none());
    has_label.then(|| field.cardinality())
}

/// Compares the types and labels of two fields with the same number.
fn fields(it: &mut Comparison<'_>, reader: &FieldDescriptor, writer: &FieldDescriptor) -> Compared {
    const OTHER_TYPE: &str =
        "The field 'DETAIL' at PATH has a type in READER that cannot read its type in WRITER";
    let encoding = encoding_of(reader);
    let name = &reader.name();
    match (reader.kind(), writer.kind()) {
        (Kind::Message(_), _) | (_, Kind::Message(_)) if encoding != encoding_of(writer) => {
            it.fail("FIELD_KIND_CHANGED", OTHER_TYPE, name);
        }
        (Kind::Message(read), Kind::Message(written)) if encoding == Encoding::Map => {
            for (read, written) in read.fields().zip(written.fields()) {
                it.nested(|it| fields(it, &read, &written))?;
            }
        }
        (Kind::Message(read), Kind::Message(written)) => {
            it.budget.spend_on(read.full_name())?;
            if local_name(&read) != local_name(&written)
                || !it.passes(|it| message(it, &read, &written))?
            {
                it.fail("FIELD_NAMED_TYPE_CHANGED", OTHER_TYPE, name);
            }
        }
        _ if encoding != encoding_of(writer) => {
            it.fail("FIELD_SCALAR_KIND_CHANGED", OTHER_TYPE, name)
        }
        _ => {
            let labels = label_of(reader).zip(label_of(writer));
            if encoding != Encoding::Bytes && labels.is_some_and(|it| it.0 != it.1) {
                let why =
                    "The numeric field 'DETAIL' at PATH has another label in READER than in WRITER";
                it.fail("FIELD_NUMERIC_LABEL_CHANGED", why, name);
            }
        }
    }
    Ok(())
}

/// The full name of a message without its package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}
