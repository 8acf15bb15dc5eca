//! Finds the version of a subject that matches the schema of a request.
//!
//! Schemas are compared by their *essence*, a form that omits differences without meaning. Protobuf
//! schemas are also compared by *positions*: a serialized record names its message type by its
//! indexes in the file, so writer and reader must number the messages alike.

use std::collections::BTreeMap;

use super::stored;
use crate::subjects::content::{Content, Hash, Printed, Reference, hash};
use crate::subjects::state::{State, Version};
use barnabas_schemas::limits::Invalid;
use barnabas_schemas::protobuf::{KeptOptions, Positions, is_built_in};
use barnabas_schemas::schema::{Format, Schema};

/// The name of a member in the stored record of a version. It marks a Protobuf schema that was
/// registered as a binary descriptor, and whose text has all options of that descriptor.
pub(super) const HAS_ALL_OPTIONS: &str = "hasAllOptions";

/// How close a version is to a request, the closest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Equal,
    /// The version is what Confluent's registry stores of this Protobuf descriptor, which lacks
    /// some options. A registration needs no new version.
    Abridged,
    /// A serializer can use the id of the version, although it is not equal. Either the two differ
    /// in options that get dropped, or the positions of nested messages after a map differ in a way
    /// that gives Java's readers an error and not a wrong message.
    Usable,
    /// Readers would take one nested message for another.
    Misleading,
}

/// The hashes and the positions of messages by which the schema of a request is compared with
/// stored versions.
#[derive(Default)]
pub(super) struct Forms {
    /// The hashes of the essence, after and before any normalization.
    essences: Vec<Hash>,
    /// The same without the options that Confluent's registry drops. Empty unless the request has a
    /// binary descriptor.
    abridged: Vec<Hash>,
    /// Whether the request has a Protobuf text that a serializer may have printed from generated
    /// code.
    may_be_generated: bool,
    /// The two ways in which the sender may number its messages: as written, and as compiled.
    positions: [Positions; 2],
    /// The positions of the messages as they were sent, before any normalization.
    sent_positions: Positions,
}

impl Forms {
    /// `original` is the schema before its normalization.
    pub(super) fn new(
        schema: &Schema,
        printed: &Printed,
        original: Option<&Schema>,
    ) -> Result<Self, Invalid> {
        let mut forms = Self {
            essences: vec![printed.essence],
            ..Self::default()
        };
        let Some(schema) = schema.as_protobuf() else {
            return Ok(forms);
        };
        let original = original.and_then(Schema::as_protobuf);
        if let Some(original) = original {
            forms
                .essences
                .push(hash(&original.meaning(KeptOptions::All)?));
        }
        let sent = original.unwrap_or(schema);
        if sent.is_descriptor() {
            for it in original.into_iter().chain([schema]) {
                forms
                    .abridged
                    .push(hash(&it.meaning(KeptOptions::OfRegistry)?));
            }
        }
        forms.sent_positions = sent.written_positions();
        forms.may_be_generated = !sent.is_descriptor() && sent.may_be_generated();
        forms.positions = [schema.written_positions(), schema.compiled_positions()];
        Ok(forms)
    }

    pub(super) fn is_descriptor(&self) -> bool {
        !self.abridged.is_empty()
    }

    /// How closely a stored version matches, if at all. `has_all_options` is its `HAS_ALL_OPTIONS`
    /// mark.
    fn compare(&self, stored: &Printed, has_all_options: bool) -> Option<Match> {
        let by_meaning = if self.essences.contains(&stored.essence) {
            Match::Equal
        } else if !has_all_options && self.abridged.contains(&stored.essence) {
            if stored.may_be_generated {
                Match::Abridged
            } else {
                Match::Usable
            }
        } else if self.may_be_generated && self.essences.contains(&stored.of_serializer) {
            Match::Usable
        } else {
            return None;
        };
        if self
            .positions
            .iter()
            .any(|it| it.agree_with(&stored.positions))
        {
            return Some(by_meaning);
        }
        // A producer that begins to normalize must still find the text that it has registered.
        let is_usable = self.sent_positions.agree_with(&stored.positions)
            || !self.positions[0].mislead(&stored.positions);
        Some(if is_usable {
            Match::Usable
        } else {
            Match::Misleading
        })
    }
}

/// The schema of a request with the annotations that it would get.
pub(super) struct Wanted<'a> {
    pub(super) content: Content,
    pub(super) forms: &'a Forms,
    /// The most distant match that counts.
    pub(super) limit: Match,
}

impl Wanted<'_> {
    /// Returns the version of the subject that matches best, and the newest one if several match
    /// equally well.
    pub(super) fn find_in<'a>(
        &self,
        state: &'a State,
        subject: &'a str,
        with_deleted: bool,
    ) -> Option<&'a Version> {
        let same = state
            .ids_with_guid(self.content.guid)
            .flat_map(|id| state.uses_in(id, subject));
        let same =
            same.filter(|it| (with_deleted || !it.is_deleted) && it.content.is_same(&self.content));
        let newest = |wanted| {
            state
                .newest_first(subject, with_deleted)
                .find(|it| self.compare(state, it) == Some(wanted))
        };
        same.max_by_key(|it| it.number).or_else(|| {
            [
                Match::Equal,
                Match::Abridged,
                Match::Usable,
                Match::Misleading,
            ]
            .into_iter()
            .filter(|it| *it <= self.limit)
            .find_map(newest)
        })
    }

    /// How closely one stored version matches; `None` if it does not, or more loosely than `limit`.
    pub(super) fn compare(&self, state: &State, version: &Version) -> Option<Match> {
        let stored = &*version.content;
        let new = &self.content;
        // The fingerprint is a cheap hash of the words in a text. Equal Avro or JSON schemas
        // without references have the same one, so most versions need not be parsed.
        let has_other_words = stored.references.is_empty()
            && stored.format() != Some(Format::Protobuf)
            && stored.fingerprint != new.fingerprint;
        if stored.type_name != new.type_name
            || has_other_words
            || !has_references_of(stored, new)
            || !has_annotations_of(version, new)
        {
            return None;
        }
        // This needs no parser, which may refuse what another registry has stored.
        if stored.text.trim() == new.text.trim() && stored.references == new.references {
            return Some(Match::Equal);
        }
        if self.forms.essences.is_empty() {
            return None;
        }
        let has_all_options = version
            .other_fields
            .iter()
            .any(|it| it.0 == HAS_ALL_OPTIONS);
        self.forms
            .compare(stored::printed(state, stored)?, has_all_options)
            .filter(|it| *it <= self.limit)
    }
}

/// Whether the references match. A request without references matches any. For Protobuf, their
/// order and references to built-in files are ignored, because serializers differ in both.
fn has_references_of(stored: &Content, new: &Content) -> bool {
    let are_in = |these: &[Reference], those: &[Reference]| {
        let those = BTreeMap::from_iter(those.iter().rev().map(|it| (&it.name, it)));
        these.iter().all(|it| {
            those
                .get(&it.name)
                .map_or_else(|| is_built_in(&it.name), |other| *other == it)
        })
    };
    let of_stored = &stored.references;
    let of_new = &new.references;
    of_stored == of_new
        || of_new.is_empty()
        || (new.format() == Some(Format::Protobuf)
            && are_in(of_stored, of_new)
            && are_in(of_new, of_stored))
}

/// Whether the metadata and the rules match. If only one side has the property `confluent:version`,
/// it is left out of the comparison, but a number in the request must be that of `version`.
fn has_annotations_of(version: &Version, new: &Content) -> bool {
    let stored = &version.content.annotations;
    let new = &new.annotations;
    match (new.version(), stored.version()) {
        (Some(_), Some(_)) | (None, None) => new == stored,
        (wanted, _) => {
            wanted.is_none_or(|it| it == version.number)
                && new.with_version(None) == stored.with_version(None)
        }
    }
}
