//! The compatibility rules for objects and arrays in JSON Schema.
//!
//! A schema is *open* if it allows members that it does not list, and *closed* otherwise. That
//! decides what a change means: an open writer may have written anything under a name that the
//! reader now defines. `read` names a subschema of the reader, and `written` one of the writer.

use regex_lite::RegexBuilder;

use super::bounds::{self, ADDED};
use super::compare::{Missing, Pair, missing_from};
use super::model::{ArrayRules, Kind, ObjectRules, Openness, Others, PartId};
use crate::comparison::{Compared, Comparison};
use crate::limits::{Budget, Invalid};

/// The words from which error types and keywords are built for properties or for items, and whether
/// the policy enforces their rules.
#[derive(Clone, Copy)]
struct Members {
    one: &'static str,
    many: &'static str,
    keyword: &'static str,
    is_strict: bool,
}

const ITEMS: Members = Members {
    one: "ITEM",
    many: "ITEMS",
    keyword: "Items",
    is_strict: true,
};

const ADDED_TO_OPEN: &str =
    "READER defines the member at PATH, where WRITER is open and allows any value";

impl Pair<'_> {
    pub(super) fn objects(
        self,
        it: &mut Comparison<'_>,
        reader: &ObjectRules,
        writer: &ObjectRules,
    ) -> Compared {
        let members = Members {
            one: "PROPERTY",
            many: "PROPERTIES",
            keyword: "Properties",
            is_strict: self.is_strict,
        };
        it.at(&"properties", |it| {
            for (name, read) in &reader.properties {
                it.budget.spend_on(name)?;
                it.at(name, |it| {
                    self.property(it, (name, *read), reader, writer, members)
                })?;
            }
            for (name, written) in &writer.properties {
                it.budget.spend_on(name)?;
                if !reader.properties.contains_key(name) {
                    let others = reader.others_for(name, it.budget)?;
                    it.at(name, |it| self.removed(it, *written, others, members))?;
                }
            }
            Ok(())
        })?;
        it.at(&"dependencies", |it| self.dependencies(it, reader, writer))?;
        self.openness(it, &reader.openness, &writer.openness, members)?;
        bounds::compare(it, &reader.bounds, &writer.bounds)
    }

    /// Checks one property that the reader defines against what the writer allows under that name.
    fn property(
        self,
        it: &mut Comparison<'_>,
        (name, read): (&str, PartId),
        reader: &ObjectRules,
        writer: &ObjectRules,
        members: Members,
    ) -> Compared {
        let is_required = reader.required.contains(name);
        let has_default = self.readers[read].has_default;
        let is_needed = is_required && !has_default;
        if let Some(written) = writer.properties.get(name) {
            if is_needed && !writer.required.contains(name) {
                let why =
                    "READER requires the property at PATH without a default, and WRITER does not";
                it.fail("REQUIRED_ATTRIBUTE_ADDED", why, &"");
            }
            return self.parts(it, read, *written);
        }
        let others = writer.others_for(name, it.budget)?;
        let why = "READER requires the property at PATH without a default, and WRITER lacks it";
        match others {
            Others::Allowed if matches!(self.readers[read].kind, Kind::Anything) => {}
            Others::Allowed if is_needed => {
                it.fail("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", why, &"")
            }
            Others::Allowed if !self.is_strict => {}
            Others::Allowed if is_required => {
                it.fail(
                    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                    ADDED_TO_OPEN,
                    &"",
                );
            }
            Others::Allowed => it.fail(
                "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                ADDED_TO_OPEN,
                &"",
            ),
            Others::Refused | Others::Matching(_) => {
                if is_needed {
                    it.fail("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", why, &"");
                }
                if let Others::Matching(written) = others {
                    self.covered(it, (read, written), "ADDED", members)?;
                }
            }
        }
        Ok(())
    }

    /// Compares a member that one side lists with the other side's schema for unlisted members.
    /// `change` is `ADDED` or `REMOVED`, for the error type.
    fn covered(
        self,
        it: &mut Comparison<'_>,
        (read, written): (PartId, PartId),
        change: &str,
        members: Members,
    ) -> Compared {
        if !it.passes(|it| self.parts(it, read, written))? && members.is_strict {
            let rule = format!(
                "{}_{change}_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                members.one
            );
            it.fail(
                &rule,
                "At PATH, READER does not accept all that WRITER allows",
                &"",
            );
        }
        Ok(())
    }

    /// Checks a member that only the writer lists. `others` is what the reader allows in its place.
    fn removed(
        self,
        it: &mut Comparison<'_>,
        written: PartId,
        others: Others,
        members: Members,
    ) -> Compared {
        match others {
            Others::Matching(read) => return self.covered(it, (read, written), "REMOVED", members),
            Others::Refused
                if members.is_strict && !matches!(self.writers[written].kind, Kind::Nothing) =>
            {
                let rule = format!("{}_REMOVED_FROM_CLOSED_CONTENT_MODEL", members.one);
                it.fail(
                    &rule,
                    "READER is closed, and lacks the member that WRITER has at PATH",
                    &"",
                );
            }
            Others::Refused | Others::Allowed => {}
        }
        Ok(())
    }

    fn dependencies(
        self,
        it: &mut Comparison<'_>,
        reader: &ObjectRules,
        writer: &ObjectRules,
    ) -> Compared {
        for (name, needed) in &reader.dependent_names {
            it.budget.spend_on(name)?;
            let why = "At PATH, READER needs properties that WRITER does not need";
            let written = writer.dependent_names.get(name);
            match written
                .map(|written| missing_from(it.budget, written, needed))
                .transpose()?
            {
                None => it.fail_at(name, "DEPENDENCY_ARRAY_ADDED", ADDED)?,
                Some(Missing::Only) => it.fail_at(name, "DEPENDENCY_ARRAY_EXTENDED", why)?,
                Some(Missing::AndOthers) => it.fail_at(name, "DEPENDENCY_ARRAY_CHANGED", why)?,
                Some(Missing::None) => {}
            }
        }
        for (name, read) in &reader.dependent_schemas {
            it.budget.spend_on(name)?;
            match writer.dependent_schemas.get(name) {
                Some(written) => it.at(name, |it| self.parts(it, *read, *written))?,
                None => it.fail_at(name, "DEPENDENCY_SCHEMA_ADDED", ADDED)?,
            }
        }
        Ok(())
    }

    /// Reports a reader that allows less than the writer beyond the listed members.
    fn openness(
        self,
        it: &mut Comparison<'_>,
        reader: &Openness,
        writer: &Openness,
        members: Members,
    ) -> Compared {
        for (kind, read, written) in [
            ("additional", reader.additional, writer.additional),
            ("unevaluated", reader.unevaluated, writer.unevaluated),
        ] {
            let keyword = || format!("{kind}{}", members.keyword);
            let change = match (read, written) {
                (Others::Allowed, _) | (_, Others::Refused) => continue,
                (Others::Matching(read), Others::Matching(written)) => {
                    it.at(&keyword(), |it| self.parts(it, read, written))?;
                    continue;
                }
                (Others::Refused, _) => "REMOVED",
                (Others::Matching(_), Others::Allowed) => "NARROWED",
            };
            if members.is_strict {
                let rule = format!("{}_{}_{change}", kind.to_uppercase(), members.many);
                it.fail_at(&keyword(), &rule, "At PATH, READER allows less than WRITER")?;
            }
        }
        Ok(())
    }

    pub(super) fn arrays(
        self,
        it: &mut Comparison<'_>,
        reader: &ArrayRules,
        writer: &ArrayRules,
    ) -> Compared {
        it.at(&"items", |it| {
            match (reader.items, writer.items) {
                (Some(read), Some(written)) => self.parts(it, read, written)?,
                (Some(_), None) => it.fail("SCHEMA_ADDED", ADDED, &""),
                (None, _) => {}
            }
            for at in 0..reader.tuple.len().max(writer.tuple.len()) {
                it.at(&at, |it| self.item(it, at, reader, writer))?;
            }
            Ok(())
        })?;
        self.openness(it, &reader.openness, &writer.openness, ITEMS)?;
        if reader.is_unique && !writer.is_unique {
            it.fail_at("uniqueItems", "UNIQUE_ITEMS_ADDED", ADDED)?;
        }
        bounds::compare(it, &reader.bounds, &writer.bounds)
    }

    /// Compares position `at` of two tuples.
    fn item(
        self,
        it: &mut Comparison<'_>,
        at: usize,
        reader: &ArrayRules,
        writer: &ArrayRules,
    ) -> Compared {
        match (
            reader.tuple.get(at),
            writer.tuple.get(at),
            writer.openness.others(),
        ) {
            (Some(read), Some(written), _) => self.parts(it, *read, *written),
            (None, Some(written), _) => self.removed(it, *written, reader.openness.others(), ITEMS),
            (Some(read), None, Others::Matching(written)) => {
                self.covered(it, (*read, written), "ADDED", ITEMS)
            }
            (Some(read), None, Others::Allowed)
                if !matches!(self.readers[*read].kind, Kind::Anything) =>
            {
                it.fail("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", ADDED_TO_OPEN, &"");
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl Openness {
    /// What is allowed beyond the listed members. The `unevaluated` keyword counts only if the
    /// `additional` one allows everything.
    fn others(&self) -> Others {
        match self.additional {
            Others::Allowed => self.unevaluated,
            Others::Refused | Others::Matching(_) => self.additional,
        }
    }
}

impl ObjectRules {
    /// What is allowed under a name that is none of the properties.
    fn others_for(&self, name: &str, budget: &Budget) -> Result<Others, Invalid> {
        for (pattern, id) in &self.patterns {
            // The pattern is compiled for each name, which the budget pays for.
            budget.spend(200 + 10 * (pattern.len() + name.len()))?;
            // A pattern with look-around or a large automaton matches nothing.
            let pattern = RegexBuilder::new(pattern).size_limit(16 << 10).build();
            if pattern.is_ok_and(|it| it.is_match(name)) {
                return Ok(Others::Matching(*id));
            }
        }
        Ok(match self.openness.others() {
            // In Confluent's registry, an object with patterns is not open.
            Others::Allowed if !self.patterns.is_empty() => Others::Refused,
            others @ (Others::Allowed | Others::Refused | Others::Matching(_)) => others,
        })
    }
}
