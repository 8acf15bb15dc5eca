//! A schema that is a `FileDescriptorProto` in base64, as the clients for Python and .NET send it.

use base64::Engine;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};
use prost_types::uninterpreted_option::NamePart;
use prost_types::{FileDescriptorProto, UninterpretedOption};

use super::guard;
use super::link::add;
use super::print::option_name;
use super::walk::for_each_options;
use crate::limits::{Budget, Invalid, invalid, shortened};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Returns the bytes and the descriptor in `text`, or `None` if it is not a descriptor in base64.
pub(super) fn decode(
    text: &str,
    budget: &Budget,
) -> Result<Option<(Vec<u8>, FileDescriptorProto)>, Invalid> {
    let Some(bytes) = BASE64.decode(text.trim()).ok().filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    guard::check_encoded(&bytes, budget)?;
    let Ok(file) = FileDescriptorProto::decode(&bytes[..]) else {
        return Ok(None);
    };
    if !matches!(file.syntax(), "" | "proto2" | "proto3" | "editions") {
        return Err(Invalid::Other(format!(
            "the syntax {} is not supported",
            shortened(file.syntax())
        )));
    }
    guard::check_descriptor(&file, budget)?;
    Ok(Some((bytes, file)))
}

/// Converts a compiled descriptor to the form that the text parser produces, in which all options
/// are uninterpreted. The names of custom options are looked up in `imports` and in the file
/// itself.
pub(super) fn as_written(
    bytes: &[u8],
    mut file: FileDescriptorProto,
    imports: &DescriptorPool,
) -> Result<FileDescriptorProto, Invalid> {
    const NAME: &str = "google.protobuf.FileDescriptorProto";
    let mut pool = imports.clone();
    if pool
        .get_file_by_name("google/protobuf/descriptor.proto")
        .is_none()
    {
        pool = DescriptorPool::global();
    } else {
        // Add the file to the pool, so that the options that it defines are known. An error is
        // ignored here: it is found again in the printed text, where it has a position.
        file.source_code_info = None;
        // The pool would interpret these options without a limit on their depth.
        for_each_options(&mut file, &mut |_, options| options.clear());
        file.syntax.take_if(|it| it == "editions");
        let mut with_file = pool.clone();
        if add(&mut with_file, file).is_ok() {
            pool = with_file;
        }
    }
    let descriptor = pool
        .get_message_by_name(NAME)
        .ok_or_else(|| Invalid::Other(format!("{NAME} is missing")))?;
    let undecodable = |why: prost::DecodeError| Invalid::Other(shortened(&why.to_string()));
    let mut file = DynamicMessage::decode(descriptor, bytes).map_err(undecodable)?;
    file.clear_field_by_name("source_code_info");
    uninterpret_within(&mut file);
    let mut file = file.transcode_to().map_err(undecodable)?;
    // A file that uses editions is printed as proto2, which can express all of its encodings except
    // DELIMITED.
    let mut is_delimited = false;
    for_each_options(&mut file, &mut |_, options| {
        is_delimited |= options
            .iter()
            .any(|it| option_name(it) == "features" && it.aggregate_value().contains("DELIMITED"));
    });
    if is_delimited {
        return invalid("the message encoding DELIMITED is not supported");
    }
    Ok(file)
}

/// Applies `uninterpreted` to every options message within a descriptor.
fn uninterpret_within(message: &mut DynamicMessage) {
    for (field, value) in message.fields_mut() {
        let values = match value {
            Value::List(items) => &mut items[..],
            Value::Message(_) => std::slice::from_mut(value),
            Value::Bool(_)
            | Value::I32(_)
            | Value::I64(_)
            | Value::U32(_)
            | Value::U64(_)
            | Value::F32(_)
            | Value::F64(_)
            | Value::String(_)
            | Value::Bytes(_)
            | Value::EnumNumber(_)
            | Value::Map(_) => continue,
        };
        for inner in values.iter_mut().filter_map(Value::as_message_mut) {
            match field.name() {
                "options" => *inner = uninterpreted(inner),
                _ => uninterpret_within(inner),
            }
        }
    }
}

/// Returns an options message in which all set fields and extensions have moved to the list
/// `uninterpreted_option`.
fn uninterpreted(options: &DynamicMessage) -> DynamicMessage {
    const LIST: &str = "uninterpreted_option";
    let fields = options.fields().filter(|it| it.0.name() != LIST);
    let fields = fields.map(|(it, value)| (it.name().to_owned(), false, it.kind(), value));
    let extensions = options
        .extensions()
        .map(|(it, value)| (it.full_name().to_owned(), true, it.kind(), value));
    let mut list = Vec::new();
    for (name_part, is_extension, kind, value) in fields.chain(extensions) {
        for value in value
            .as_list()
            .unwrap_or_else(|| std::slice::from_ref(value))
        {
            let name = vec![NamePart {
                name_part: name_part.clone(),
                is_extension,
            }];
            list.push(UninterpretedOption {
                name,
                ..option_with(value, &kind)
            });
        }
    }
    // `uninterpreted_option` has the same field number in all kinds of options, so `OneofOptions`
    // can encode it for any of them.
    let encoded = prost_types::OneofOptions {
        uninterpreted_option: list,
    }
    .encode_to_vec();
    DynamicMessage::decode(options.descriptor(), &encoded[..]).unwrap_or_else(|_| options.clone())
}

/// An uninterpreted option with this value and no name yet.
fn option_with(value: &Value, kind: &Kind) -> UninterpretedOption {
    let mut option = UninterpretedOption::default();
    match value {
        Value::String(text) => option.string_value = Some(text.clone().into_bytes()),
        Value::Bytes(bytes) => option.string_value = Some(bytes.to_vec()),
        Value::Message(message) => option.aggregate_value = Some(message.to_text_format()),
        Value::EnumNumber(number) => {
            let constant = kind.as_enum().and_then(|it| it.get_value(*number));
            option.identifier_value =
                Some(constant.map_or_else(|| number.to_string(), |it| it.name().to_owned()));
        }
        // The result is printed and parsed again, so any token can pass as an identifier.
        Value::Bool(_)
        | Value::I32(_)
        | Value::I64(_)
        | Value::U32(_)
        | Value::U64(_)
        | Value::F32(_)
        | Value::F64(_)
        | Value::List(_)
        | Value::Map(_) => option.identifier_value = Some(value.to_string()),
    }
    option
}
