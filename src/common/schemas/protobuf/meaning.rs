//! What a Protobuf schema means, whether it arrives as a file, as a descriptor, or as the text that
//! Java's serializer makes of a descriptor.
//!
//! A record names its message by position, a path of indexes. Writers count the messages in the
//! form that they have sent. Readers count those in the stored text, where a `map` has no entry
//! message. The two can differ, so positions are compared too.

use prost_types::field_descriptor_proto::Type;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::link::Protobuf;
use super::names::separate_json_names;
use super::normalize::{self, is_entry};
use super::options::{self, Defaults};
use super::print::{Style, is_map_entry, option_name, print};
use super::walk::{for_each_message, for_each_options, for_each_type_name};
use crate::limits::{Budget, Invalid};

/// The standard options that Confluent's printer of descriptors does not know.
const UNPRINTED: [&str; 6] = [
    "lazy",
    "unverified_lazy",
    "weak",
    "message_set_wire_format",
    "php_generic_services",
    "deprecated_legacy_json_field_conflicts",
];

/// Which options `Protobuf::meaning` includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeptOptions {
    All,
    /// The options that appear in the schema text of Java's serializer.
    OfSerializer,
    /// The options that Confluent's registry keeps when it stores a descriptor.
    OfRegistry,
}

/// For each message except the entries of maps, its index and the number of messages in its scope.
#[derive(Clone, Debug, Default)]
pub struct Positions(Vec<(usize, usize)>);

impl Positions {
    /// Whether readers of `stored` find each message under the index that writers give it.
    pub fn agree_with(&self, stored: &Self) -> bool {
        self.0
            .iter()
            .map(|it| it.0)
            .eq(stored.0.iter().map(|it| it.0))
    }

    /// Whether readers of `stored` would take one message for another without an error. That
    /// happens if the writer's index differs but is still within the scope.
    pub fn mislead(&self, stored: &Self) -> bool {
        self.0
            .iter()
            .zip(&stored.0)
            .any(|((written, _), (read, count))| written != read && written < count)
    }

    /// Adds the positions of `messages` and their nested ones. Only those that `counts` accepts are
    /// numbered.
    fn add(&mut self, messages: &[DescriptorProto], counts: fn(&DescriptorProto) -> bool) {
        let counted = Vec::from_iter(messages.iter().filter(|it| counts(it)));
        for (index, message) in counted.iter().enumerate().filter(|it| !is_entry(it.1)) {
            self.0.push((index, counted.len()));
            self.add(&message.nested_type, counts);
        }
    }
}

impl Protobuf {
    /// A text that is equal for all forms of a file. The order of fields matters, but not where
    /// oneofs stand among the other fields.
    pub fn meaning(&self, kept: KeptOptions) -> Result<String, Invalid> {
        let mut file = self.resolved(Defaults::Dropped, &Budget::new())?;
        normalize::fold_all_entries(&mut file);
        sort_extensions(&mut file.extension);
        for_each_message(&mut file.message_type, &mut |it| {
            it.nested_type.sort_by_key(is_entry);
            separate_json_names(it);
            sort_extensions(&mut it.extension);
            it.field.iter_mut().for_each(round_default);
        });
        if kept != KeptOptions::All {
            abridge(&mut file, kept);
        }
        Ok(print(&file, Style::Normalized))
    }

    /// The normalized text. `is_requested` means that the client has asked for normalization.
    /// Java's serializer then skips the entries of maps when it counts messages, so these are
    /// folded into `map` fields. Python's, which sends a descriptor, does not skip them.
    pub fn normalized(&self, is_requested: bool, budget: &Budget) -> Result<String, Invalid> {
        let mut file = self.resolved(Defaults::Kept, budget)?;
        normalize::sort_members(&mut file);
        if is_requested && !self.is_descriptor {
            normalize::fold_all_entries(&mut file);
        }
        Ok(print(&file, Style::Normalized))
    }

    /// A copy of the file with full type names, and one spelling for each option.
    fn resolved(
        &self,
        defaults: Defaults,
        budget: &Budget,
    ) -> Result<FileDescriptorProto, Invalid> {
        let mut file = normalize::resolved(&self.written, self.linked.file_descriptor_proto());
        options::unify(&mut file, self.linked.parent_pool(), defaults, budget)?;
        Ok(file)
    }

    /// The positions as Java's client counts them in the text.
    pub fn written_positions(&self) -> Positions {
        let mut positions = Positions::default();
        positions.add(&self.written.message_type, |it| !is_map_entry(it));
        positions
    }

    /// The positions in the descriptor that a compiler makes of the text.
    pub fn compiled_positions(&self) -> Positions {
        let mut positions = Positions::default();
        positions.add(&self.written.message_type, |_| true);
        positions
    }

    pub fn is_descriptor(&self) -> bool {
        self.is_descriptor
    }

    /// Whether a serializer may have generated the text. That is assumed if all type names are
    /// fully qualified with a leading dot, which people seldom write.
    pub fn may_be_generated(&self) -> bool {
        let mut are_full = true;
        for_each_type_name(&mut self.written.clone(), &mut |it| {
            are_full &= it.starts_with('.') || it.ends_with("Entry")
        });
        are_full
    }
}

fn sort_extensions(fields: &mut [FieldDescriptorProto]) {
    fields.sort_by(|one, other| (&one.extendee, one.number).cmp(&(&other.extendee, other.number)));
}

/// Rounds the default of a `float` field to 32 bits, so that its spellings become equal.
fn round_default(field: &mut FieldDescriptorProto) {
    if field.r#type == Some(Type::Float.into())
        && let Ok(number) = field.default_value().parse::<f32>()
    {
        field.default_value = Some(number.to_string());
    }
}

/// Removes the options that Java's serializer or Confluent's registry would drop, depending on
/// `kept`.
fn abridge(file: &mut FileDescriptorProto, kept: KeptOptions) {
    let is_standard = |it: &UninterpretedOption| {
        it.name
            .first()
            .is_none_or(|it| !it.is_extension || it.name_part.starts_with("confluent."))
    };
    for_each_options(file, &mut |_, options| {
        options.retain(|it| {
            !UNPRINTED.contains(&option_name(it).as_str())
                && (kept == KeptOptions::OfSerializer || is_standard(it))
        });
    });
    for_each_message(&mut file.message_type, &mut |it| {
        for options in it.oneof_decl.iter_mut().flat_map(|it| &mut it.options) {
            options.uninterpreted_option.retain(is_standard);
        }
        for options in it.extension_range.iter_mut().flat_map(|it| &mut it.options) {
            options.uninterpreted_option.retain(is_standard);
        }
    });
}
