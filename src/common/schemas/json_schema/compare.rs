//! Whether a reader's schema accepts all that a writer's does. As in Confluent's registry, this is a
//! list of allowed changes, which compares parts of the same kind.
//!
//! A part is a schema or one of its subschemas. `read` always names a part of the reader, and
//! `written` or `earlier` one of the writer. In messages, `Comparison::fail` fills in the words
//! READER, WRITER, PATH and DETAIL.

use std::collections::BTreeSet;
use std::mem::discriminant;

use super::bounds::{self, ADDED};
use super::model::{Criterion, JsonSchema, Kind, Part, PartId};
use crate::comparison::{Compared, Comparison};
use crate::level::Policy;
use crate::limits::{Budget, Invalid};

pub(crate) fn compare(
    it: &mut Comparison<'_>,
    reader: &JsonSchema,
    writer: &JsonSchema,
    policy: Policy,
) -> Compared {
    it.begin_path("#");
    let pair = Pair {
        readers: &reader.parts,
        writers: &writer.parts,
        is_strict: policy == Policy::Strict,
        is_recent: reader
            .source
            .text_at("$schema")
            .is_some_and(|it| it.contains("/draft/20")),
    };
    // Part 0 is the root of each schema.
    pair.parts(it, 0, 0)
}

/// The parts of the reader's and the writer's schema in a comparison.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) readers: &'a [Part],
    pub(super) writers: &'a [Part],
    pub(super) is_strict: bool,
    /// Whether the reader has the draft of 2019 or a later one.
    is_recent: bool,
}

/// The part with this id, or its target if it is a `$ref`.
fn resolved(parts: &[Part], id: PartId) -> &Part {
    let Kind::Reference(target) = parts[id].kind else {
        return &parts[id];
    };
    &parts[target]
}

impl Pair<'_> {
    /// Compares one part of the reader with one of the writer.
    pub(super) fn parts(self, it: &mut Comparison<'_>, read: PartId, written: PartId) -> Compared {
        let reader = resolved(self.readers, read);
        let writer = resolved(self.writers, written);
        it.once((reader, writer), |it| {
            // A type with further conditions, such as an enum of strings, may become one of several
            // alternatives.
            if self.is_recent
                && matches!(
                    reader.kind,
                    Kind::Combined(Criterion::Any | Criterion::One, _)
                )
                && matches!(writer.kind, Kind::Combined(Criterion::All, _))
                && self.fits_one_member(it, read, written)?
            {
                return Ok(());
            }
            if discriminant(&reader.kind) == discriminant(&writer.kind) {
                return self.same_kind(it, &reader.kind, &writer.kind);
            }
            let is_accepted = matches!(reader.kind, Kind::Anything)
                || matches!(writer.kind, Kind::Nothing)
                || (reader.is_connect_bytes && writer.is_connect_bytes)
                || self.fits_one_member(it, read, written)?;
            if !is_accepted {
                it.fail(
                    "TYPE_CHANGED",
                    "At PATH, READER has another type than WRITER",
                    &"",
                );
            }
            Ok(())
        })
    }

    /// Whether one side is a combination with a member that suffices for compatibility: an
    /// alternative of the reader that accepts the writer, or a condition of the writer that the
    /// reader accepts.
    fn fits_one_member(
        self,
        it: &mut Comparison<'_>,
        read: PartId,
        written: PartId,
    ) -> Result<bool, Invalid> {
        let pairs: Vec<_> = match (
            &resolved(self.readers, read).kind,
            &resolved(self.writers, written).kind,
        ) {
            (Kind::Combined(criterion, members), _)
                if *criterion != Criterion::All || members.len() == 1 =>
            {
                members.iter().map(|it| (*it, written)).collect()
            }
            (_, Kind::Combined(criterion, members))
                if *criterion == Criterion::All || members.len() == 1 =>
            {
                members.iter().map(|it| (read, *it)).collect()
            }
            _ => Vec::new(),
        };
        it.budget.spend(pairs.len())?;
        for (read, written) in pairs {
            if it.would_pass(|it| self.parts(it, read, written))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn same_kind(self, it: &mut Comparison<'_>, reader: &Kind, writer: &Kind) -> Compared {
        match (reader, writer) {
            (Kind::Object(read), Kind::Object(written)) => self.objects(it, read, written),
            (Kind::Array(read), Kind::Array(written)) => self.arrays(it, read, written),
            (Kind::Combined(criterion, read), Kind::Combined(earlier, written)) => {
                self.combinations(it, (*criterion, read), (*earlier, written))
            }
            (Kind::Not(read), Kind::Not(written)) => {
                // The reader must exclude no more than the writer, so the two swap their roles.
                let reverse = Self {
                    readers: self.writers,
                    writers: self.readers,
                    ..self
                };
                if it.would_pass(|it| reverse.parts(it, *written, *read))? {
                    Ok(())
                } else {
                    it.fail_at(
                        "not",
                        "NOT_TYPE_EXTENDED",
                        "At PATH, READER excludes more than WRITER",
                    )
                }
            }
            _ => scalars(it, reader, writer),
        }
    }

    /// Compares two of `allOf`, `anyOf` and `oneOf`, each given as its criterion and its members.
    fn combinations(
        self,
        it: &mut Comparison<'_>,
        (criterion, read): (Criterion, &[PartId]),
        (earlier, written): (Criterion, &[PartId]),
    ) -> Compared {
        let is_widened = criterion == earlier
            || criterion == Criterion::Any
            || (written.len() == 1 && (read.len() == 1 || criterion == Criterion::One))
            || (read.len() == 1 && earlier == Criterion::All);
        if !is_widened {
            let why = "At PATH, READER combines its schemas in another way than WRITER";
            it.fail("COMBINED_TYPE_CHANGED", why, &"");
            return Ok(());
        }
        if read.len() > written.len() && criterion == Criterion::All {
            it.fail(
                "PRODUCT_TYPE_EXTENDED",
                "At PATH, READER has more conditions than WRITER",
                &"",
            );
        } else if read.len() < written.len() && earlier != Criterion::All {
            it.fail(
                "SUM_TYPE_NARROWED",
                "At PATH, READER has fewer alternatives than WRITER",
                &"",
            );
        }
        if self.matched_members(it, read, written)? < read.len().min(written.len()) {
            let why = "At PATH, a combined schema of WRITER has no compatible one in READER";
            it.fail("COMBINED_TYPE_SUBSCHEMAS_CHANGED", why, &"");
        }
        Ok(())
    }

    /// The most members of the writer that can each be paired with a different compatible member of
    /// the reader.
    fn matched_members(
        self,
        it: &mut Comparison<'_>,
        read: &[PartId],
        written: &[PartId],
    ) -> Result<usize, Invalid> {
        // Most members keep their position. If all do, the other pairs need not be compared.
        let mut in_place = 0;
        for (read, written) in read.iter().zip(written) {
            in_place += usize::from(it.would_pass(|it| self.parts(it, *read, *written))?);
        }
        if in_place == read.len().min(written.len()) {
            return Ok(in_place);
        }
        let mut candidates = Vec::new();
        for written in written {
            let mut fitting = Vec::new();
            for (at, read) in read.iter().enumerate() {
                if it.would_pass(|it| self.parts(it, *read, *written))? {
                    fitting.push(at);
                }
            }
            candidates.push(fitting);
        }
        largest_matching(&candidates, read.len(), it.budget)
    }
}

/// The size of a maximum matching in a bipartite graph, found with augmenting paths. `candidates`
/// lists the neighbours of each left vertex, and `rights` is the number of right vertices.
fn largest_matching(
    candidates: &[Vec<usize>],
    rights: usize,
    budget: &Budget,
) -> Result<usize, Invalid> {
    let mut left_of = vec![None; rights];
    let mut right_of = vec![None; candidates.len()];
    for start in 0..candidates.len() {
        budget.spend(rights)?;
        let mut came_from = vec![None; rights];
        let mut open = vec![start];
        let mut free = None;
        while free.is_none()
            && let Some(left) = open.pop()
        {
            budget.spend(candidates[left].len())?;
            for &right in &candidates[left] {
                if came_from[right].is_none() {
                    came_from[right] = Some(left);
                    match left_of[right] {
                        Some(taken_by) => open.push(taken_by),
                        None => free = Some(right),
                    }
                }
            }
        }
        // Follow the path back from the free vertex, and match each of its edges anew.
        while let Some(right) = free
            && let Some(left) = came_from[right]
        {
            left_of[right] = Some(left);
            free = right_of[left].replace(right);
        }
    }
    Ok(right_of.iter().flatten().count())
}

/// Compares two strings, numbers, constants or enums. Other kinds have nothing to compare.
fn scalars(it: &mut Comparison<'_>, reader: &Kind, writer: &Kind) -> Compared {
    const DIFFERENT: &str = "At PATH, READER has another value than WRITER";
    match (reader, writer) {
        (Kind::String(read, pattern), Kind::String(written, earlier)) => {
            bounds::compare(it, read, written)?;
            it.budget.spend_on(pattern.as_deref().unwrap_or_default())?;
            match (pattern, earlier) {
                (Some(_), None) => it.fail_at("pattern", "PATTERN_ADDED", ADDED),
                (Some(_), _) if pattern != earlier => {
                    it.fail_at("pattern", "PATTERN_CHANGED", DIFFERENT)
                }
                _ => Ok(()),
            }
        }
        (
            Kind::Number {
                is_integer,
                bounds,
                multiple_of,
            },
            Kind::Number {
                is_integer: was_integer,
                bounds: written,
                multiple_of: earlier,
            },
        ) => {
            if *is_integer && !was_integer {
                it.fail(
                    "TYPE_NARROWED",
                    "At PATH, READER has an integer and WRITER any number",
                    &"",
                );
            }
            bounds::compare(it, bounds, written)?;
            bounds::compare_multiples(it, *multiple_of, *earlier)
        }
        (Kind::Const(read), Kind::Const(written)) => {
            it.budget.spend_on(read)?;
            if read == written {
                Ok(())
            } else {
                it.fail_at("const", "ENUM_ARRAY_CHANGED", DIFFERENT)
            }
        }
        (Kind::Enum(read), Kind::Enum(written)) => {
            let why = "At PATH, READER lacks values that WRITER has";
            match missing_from(it.budget, read, written)? {
                Missing::None => Ok(()),
                Missing::Only => it.fail_at("enum", "ENUM_ARRAY_NARROWED", why),
                Missing::AndOthers => it.fail_at("enum", "ENUM_ARRAY_CHANGED", why),
            }
        }
        _ => Ok(()),
    }
}

/// How a set relates to the values that it should contain.
pub(super) enum Missing {
    /// The set has all wanted values.
    None,
    /// The set lacks some wanted values, and has no others.
    Only,
    /// The set lacks some wanted values, and has others.
    AndOthers,
}

pub(super) fn missing_from(
    budget: &Budget,
    set: &BTreeSet<String>,
    wanted: &BTreeSet<String>,
) -> Result<Missing, Invalid> {
    set.iter()
        .chain(wanted)
        .try_for_each(|it| budget.spend_on(it))?;
    Ok(match (set.is_superset(wanted), set.is_subset(wanted)) {
        (true, _) => Missing::None,
        (false, true) => Missing::Only,
        (false, false) => Missing::AndOthers,
    })
}
