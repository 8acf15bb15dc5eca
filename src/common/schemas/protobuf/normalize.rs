//! Removes differences between Protobuf files that have no meaning. Messages keep their order, because
//! a record names its message by position.
//!
//! An entry is the nested message with `key` and `value` that a compiler generates for a `map`
//! field. Folding it means marking it as implied, so that the field is printed as `map`.

use std::collections::HashMap;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, MessageOptions,
};

use super::print::{is_map_entry, option_name};
use super::walk::{for_each_message, for_each_type_name};

/// Drops what a compiler has spelled out: default JSON names, and the entry messages of maps.
///
/// An entry that precedes another nested message stays spelled out. Confluent's clients count a
/// `map` after all messages, so folding it would change their indexes.
pub(super) fn imply(file: &mut FileDescriptorProto) {
    let imply_name = |field: &mut FieldDescriptorProto| {
        let default = camel_case(field.name(), false);
        field.json_name.take_if(|it| *it == default);
    };
    file.extension.iter_mut().for_each(imply_name);
    for_each_message(&mut file.message_type, &mut |message| {
        message
            .field
            .iter_mut()
            .chain(&mut message.extension)
            .for_each(imply_name);
        fold_last_entries(message);
    });
}

/// Writes each map as `map`, which changes the positions of the messages after a spelled-out entry.
pub(super) fn fold_all_entries(file: &mut FileDescriptorProto) {
    for_each_message(&mut file.message_type, &mut |message| {
        message
            .nested_type
            .sort_by_key(|it| is_entry(it) && !is_map_entry(it));
        fold_last_entries(message);
    });
}

/// Folds the entries at the end of the nested messages, up to the last message that is not one.
fn fold_last_entries(message: &mut DescriptorProto) {
    let repeated = message
        .field
        .iter()
        .enumerate()
        .filter(|it| it.1.label() == Label::Repeated);
    let by_entry: HashMap<_, _> = repeated
        .map(|(at, it)| (camel_case(it.name(), true) + "Entry", at))
        .collect();
    for entry in message.nested_type.iter_mut().rev() {
        let Some(field) = by_entry.get(entry.name()).map(|at| &mut message.field[*at]) else {
            break;
        };
        if !is_entry(entry) || field.type_name().rsplit('.').next() != Some(entry.name()) {
            break;
        }
        field.type_name.clone_from(&entry.name);
        entry.options = Some(MessageOptions {
            map_entry: Some(true),
            ..MessageOptions::default()
        });
    }
}

/// Whether a message is the entry of a map, be it implied or spelled out.
pub(super) fn is_entry(message: &DescriptorProto) -> bool {
    let fields = message.field.iter().map(|it| (it.name(), it.number()));
    let is_marked = message.options.as_ref().is_some_and(|it| {
        it.map_entry()
            || matches!(&it.uninterpreted_option[..], [it] if option_name(it) == "map_entry" && it.identifier_value() == "true")
    });
    is_marked
        && fields.eq([("key", 1), ("value", 2)])
        && may_be_key(&message.field[0])
        && message.nested_type.is_empty()
        && message.enum_type.is_empty()
}

/// Takes `map_entry` from a message that lacks a usable key or a value. The linker does not check
/// that, and everything that reads a map relies on it. On the wire, such a map is a list of messages.
pub(super) fn unmark_false_entry(message: &mut DescriptorProto) {
    let field = |number| message.field.iter().find(|it| it.number() == number);
    let is_usable = field(1).is_some_and(may_be_key) && field(2).is_some();
    if !is_usable && let Some(options) = &mut message.options {
        let written = &mut options.uninterpreted_option;
        written.retain(|it| option_name(it) != "map_entry");
    }
}

/// Whether the parser accepts the type of this field as the key of a `map`.
fn may_be_key(field: &FieldDescriptorProto) -> bool {
    field.type_name.is_none() && !matches!(field.r#type(), Type::Float | Type::Double | Type::Bytes)
}

/// Removes underscores and capitalizes the letter after each. With `is_capital`, the first letter
/// is capitalized too.
pub fn camel_case(name: &str, mut is_capital: bool) -> String {
    let mut out = String::new();
    for letter in name.chars() {
        if letter != '_' {
            out.push(if is_capital {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        is_capital = letter == '_';
    }
    out
}

/// Takes the full names of types from `linked`, which has the same parts, and sorts what printers order
/// in different ways.
pub(super) fn resolved(
    written: &FileDescriptorProto,
    linked: &FileDescriptorProto,
) -> FileDescriptorProto {
    let mut file = written.clone();
    let mut names = Vec::new();
    for_each_type_name(&mut linked.clone(), &mut |it| {
        names.push(std::mem::take(it))
    });
    let mut names = names.into_iter();
    for_each_type_name(&mut file, &mut |it| *it = names.next().unwrap_or_default());
    for_each_enum(&mut file, |it| {
        it.reserved_range.sort_by_key(|it| it.start);
        it.reserved_name.sort();
    });
    for_each_message(&mut file.message_type, &mut |it| {
        it.field.sort_by_key(is_in_oneof);
        it.reserved_range.sort_by_key(|it| it.start);
        it.extension_range.sort_by_key(|it| it.start);
        it.reserved_name.sort();
    });
    file
}

/// Sorts fields and the values of enums by their numbers. In proto3, an enum must begin with zero,
/// so that stays in front of negative numbers.
pub(super) fn sort_members(file: &mut FileDescriptorProto) {
    for_each_enum(file, |it| {
        it.value
            .sort_by(|one, other| (one.number, &one.name).cmp(&(other.number, &other.name)))
    });
    if file.syntax() == "proto3" {
        for_each_enum(file, |it| it.value.sort_by_key(|it| it.number() != 0));
    }
    // The printer puts each oneof where its first field is.
    for_each_message(&mut file.message_type, &mut |it| {
        it.field.sort_by_key(|it| (is_in_oneof(it), it.number))
    });
}

fn is_in_oneof(field: &FieldDescriptorProto) -> bool {
    field.oneof_index.is_some() && !field.proto3_optional()
}

fn for_each_enum(file: &mut FileDescriptorProto, change: fn(&mut EnumDescriptorProto)) {
    file.enum_type.iter_mut().for_each(change);
    for_each_message(&mut file.message_type, &mut |it| {
        it.enum_type.iter_mut().for_each(change)
    });
}
