//! Whoever may read records must be able to decode them. A caller may therefore read a single
//! version of a subject that it may not see, unless an ACL denies that:
//!
//! - if it may read the topic after which the subject is named, as `TOPIC-RECORD`;
//! - if a version that it may read refers to that one. Nobody can arrange that for itself, since a
//!   registration needs the permission to see the subjects of its references.

use std::collections::HashSet;

use super::call::Call;
use super::stored;
use crate::subjects::state::Version;
use barnabas_security::acl::Operation;
use barnabas_security::authorizer::Denial;

/// A version with its subject.
pub(super) type Named<'a> = (&'a str, &'a Version);

/// Returns the version that lets the caller read one of these: that one itself, or one that needs
/// it.
pub(super) fn readable_through<'a>(
    call: &Call<'a>,
    versions: impl Iterator<Item = Named<'a>>,
) -> Option<Named<'a>> {
    let state = call.state;
    let mut hidden = Vec::new();
    let mut visited = HashSet::new();
    let mut found = first_readable(call, versions, &mut hidden);
    while found.is_none()
        && let Some((subject, version)) = hidden.pop()
    {
        let ids = state
            .referrers(subject, version.number)
            .filter(|id| visited.insert(*id));
        found = first_readable(call, ids.flat_map(|id| state.uses(id, true)), &mut hidden);
    }
    found
}

/// Returns the first version that the caller may read directly. Versions that are neither allowed
/// nor explicitly denied are added to `hidden`, since a readable schema may still refer to them.
fn first_readable<'a>(
    call: &Call<'a>,
    versions: impl Iterator<Item = Named<'a>>,
    hidden: &mut Vec<Named<'a>>,
) -> Option<Named<'a>> {
    for named in versions {
        match call.permissions.on_subject(Operation::Describe, named.0) {
            Ok(()) => return Some(named),
            Err(Denial::NotAllowed) if is_of_readable_topic(call, named) => return Some(named),
            Err(Denial::NotAllowed) => hidden.push(named),
            Err(Denial::Denied | Denial::NotLoaded) => {}
        }
    }
    None
}

/// Whether the subject is named `TOPIC-RECORD` after a topic that the caller may read.
///
/// The schema must define that record, or the subject `orders-archive` would belong to the readers
/// of `orders`. And the topic must exist, since `allow.everyone.if.no.acl.found` lets anyone read
/// one that does not.
fn is_of_readable_topic(call: &Call<'_>, (subject, version): Named<'_>) -> bool {
    subject.rsplit_once('-').is_some_and(|(topic, record)| {
        !matches!(record, "key" | "value")
            && call.permissions.has_topic(topic)
            && call.permissions.on_topic(Operation::Read, topic).is_ok()
            && stored::parse(call.state, &version.content, &call.budget)
                .is_ok_and(|it| it.has_record(record))
    })
}
