//! Visits the parts of a file at any depth.

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};

/// A callback that gets the full name of the enclosing scope, and the options of one element.
type ChangeOptions<'a> = &'a mut dyn FnMut(&str, &mut Vec<UninterpretedOption>);

/// Calls `$change` with `$scope` and the options of each element in the collections `$parts`.
macro_rules! change_options {
    ($change:expr, $scope:expr, $($parts:expr),+) => {
        $(for part in $parts {
            part.options.iter_mut().for_each(|it| $change($scope, &mut it.uninterpreted_option));
        })+
    };
}

pub(super) fn for_each_options(file: &mut FileDescriptorProto, change: ChangeOptions<'_>) {
    let scope = &file.package().to_owned();
    let methods = file.service.iter_mut().flat_map(|it| &mut it.method);
    change_options!(
        change,
        scope,
        methods,
        &mut file.service,
        &mut file.extension,
        [&mut *file]
    );
    options_in_types(scope, &mut file.message_type, &mut file.enum_type, change);
}

fn options_in_types(
    scope: &str,
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    change: ChangeOptions<'_>,
) {
    let values = enums.iter_mut().flat_map(|it| &mut it.value);
    change_options!(change, scope, values, &mut *enums, &mut *messages);
    for it in messages {
        let scope = &format!("{scope}.{}", it.name());
        change_options!(
            change,
            scope,
            &mut it.field,
            &mut it.extension,
            &mut it.oneof_decl,
            &mut it.extension_range
        );
        options_in_types(scope, &mut it.nested_type, &mut it.enum_type, change);
    }
}

pub(super) fn for_each_message(
    messages: &mut [DescriptorProto],
    change: &mut dyn FnMut(&mut DescriptorProto),
) {
    for it in messages {
        change(it);
        for_each_message(&mut it.nested_type, change);
    }
}

/// Visits each reference to a message or an enum.
pub(super) fn for_each_type_name(
    file: &mut FileDescriptorProto,
    change: &mut dyn FnMut(&mut String),
) {
    let mut visit =
        |names: [&mut Option<String>; 2]| names.into_iter().flatten().for_each(&mut *change);
    for it in file.service.iter_mut().flat_map(|it| &mut it.method) {
        visit([&mut it.input_type, &mut it.output_type]);
    }
    for it in &mut file.extension {
        visit([&mut it.type_name, &mut it.extendee]);
    }
    for_each_message(&mut file.message_type, &mut |message| {
        for it in message.field.iter_mut().chain(&mut message.extension) {
            visit([&mut it.type_name, &mut it.extendee]);
        }
    });
}
