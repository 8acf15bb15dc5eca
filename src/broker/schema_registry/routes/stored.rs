//! Parses stored schemas with their references, and finds those that equal a new one.

use std::collections::HashSet;

use crate::subjects::content::{Content, Printed, Reference, hash};
use crate::subjects::state::State;
use barnabas_schemas::limits::{Budget, Invalid, shortened};
use barnabas_schemas::protobuf::{KeptOptions, Protobuf};
use barnabas_schemas::schema::{Age, Import, Schema};

const IMPORTS_MAX: usize = 1000;

/// Resolves references transitively, and returns each schema after those that it needs. If two
/// references have the same name, only the first is followed, which also breaks cycles.
pub(super) fn imports<'a>(
    state: &'a State,
    references: &'a [Reference],
) -> Result<Vec<Import<'a>>, Invalid> {
    let mut imports = Vec::new();
    let mut names = HashSet::new();
    // The stack of a depth-first search: each import with its references that are still unvisited.
    let mut open = vec![(None, references.iter())];
    while let Some((_, unvisited)) = open.last_mut() {
        let Some(Reference {
            name,
            subject,
            version,
        }) = unvisited.next()
        else {
            imports.extend(open.pop().and_then(|it| it.0));
            continue;
        };
        if !names.insert(name) {
            continue;
        }
        if names.len() > IMPORTS_MAX {
            return Err(Invalid::Other(format!(
                "it has more than {IMPORTS_MAX} references"
            )));
        }
        let found = state
            .version(subject, *version)
            .ok_or_else(|| missing(subject, *version))?;
        let import = Import {
            name,
            text: &found.content.text,
        };
        open.push((Some(import), found.content.references.iter()));
    }
    Ok(imports)
}

pub(super) fn missing(subject: &str, version: i32) -> Invalid {
    let version = match version {
        -1 => "latest".to_owned(),
        number => number.to_string(),
    };
    Invalid::Other(format!(
        "No schema reference found for subject \"{}\" and version {version}",
        shortened(subject)
    ))
}

pub(super) fn parse(state: &State, content: &Content, budget: &Budget) -> Result<Schema, Invalid> {
    let unknown = || {
        Invalid::Other(format!(
            "its type {} is unknown",
            shortened(&content.type_name)
        ))
    };
    let format = content.format().ok_or_else(unknown)?;
    Schema::parse(
        format,
        &content.text,
        &imports(state, &content.references)?,
        Age::Stored,
        budget,
    )
}

/// Computes the hashes and message positions by which a schema is compared with others.
pub(super) fn printed_of(schema: &Schema, budget: &Budget) -> Result<Printed, Invalid> {
    let essence = hash(&schema.essence(budget)?);
    let protobuf = schema.as_protobuf();
    let of_serializer = protobuf
        .map(|it| it.meaning(KeptOptions::OfSerializer))
        .transpose()?;
    Ok(Printed {
        canonical: hash(schema.canonical()),
        essence,
        of_serializer: of_serializer.map_or(essence, |it| hash(&it)),
        may_be_generated: protobuf.is_some_and(Protobuf::may_be_generated),
        positions: protobuf
            .map(Protobuf::written_positions)
            .unwrap_or_default(),
    })
}

/// Returns `printed_of` for a stored schema, or `None` if it cannot be parsed.
pub(super) fn printed<'a>(state: &State, content: &'a Content) -> Option<&'a Printed> {
    // The result is cached, also if the text cannot be parsed. A missing reference may still be
    // imported, so in that case nothing is cached.
    if content.printed.get().is_none() {
        imports(state, &content.references).ok()?;
    }
    content
        .printed
        .get_or_init(|| {
            let budget = Budget::new();
            printed_of(&parse(state, content, &budget).ok()?, &budget).ok()
        })
        .as_ref()
}

/// Whether a stored schema is `new`, even if another registry has printed it in another way.
pub(super) fn is_identical(state: &State, stored: &Content, new: &Content) -> bool {
    stored.is_same(new)
        || (stored.has_context_of(new)
            && (stored.text.trim() == new.text
                || printed(state, stored).is_some_and(|it| it.canonical == hash(&new.text))))
}

/// The ids that `new` has in any subject.
pub(super) fn ids_of<'a>(state: &'a State, new: &'a Content) -> impl Iterator<Item = i32> + 'a {
    let candidates = state
        .ids_with_guid(new.guid)
        .chain(state.ids_with_fingerprint(new.fingerprint));
    candidates.filter(move |id| is_identical(state, &state.ids[id].content, new))
}
