//! What the user of the console may read of other clients, of their names and of their texts.

use crate::context::NodeContext;
use barnabas_base::text::is_shortened;
use barnabas_security::acl::Resource;

/// Whether the user may see only the clients with its own principal.
pub(super) fn is_restricted(ctx: &NodeContext) -> bool {
    !ctx.visible(Resource::Cluster)
}

/// Whether the user may describe a resource. No ACL can be applied to a name that was cut.
pub(super) fn may_see<'a>(
    ctx: &NodeContext,
    name: &'a str,
    resource: fn(&'a str) -> Resource<'a>,
) -> bool {
    ctx.node.authorizer.is_none() || (!is_shortened(name) && ctx.visible(resource(name)))
}

/// Whether the user may read a free text, such as an error message. Any word in it could be the
/// name of a topic, even of a deleted one, so the user needs Describe on each word. For a whole
/// sentence, only an ACL with a wildcard grants that.
pub(super) fn may_read(ctx: &NodeContext, text: &str) -> bool {
    let is_visible = |name| ctx.visible(Resource::Topic(name));
    ctx.node.authorizer.is_none() || (!is_shortened(text) && possible_topics(text).all(is_visible))
}

/// Returns everything in a text that could be a topic name: each word, and each prefix of a word
/// that ends before `-` or `.`, since a partition number or a full stop may follow a name.
fn possible_topics(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split(|it: char| !it.is_ascii_alphanumeric() && !matches!(it, '.' | '_' | '-'));
    let names = words.flat_map(|word| {
        let beginnings = word.match_indices(['-', '.']).map(|(at, _)| &word[..at]);
        beginnings.chain([word])
    });
    names.filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_found_in_the_name_of_a_partition_and_before_a_full_stop() {
        let names = Vec::from_iter(possible_topics("lost [a-b-0], c."));
        assert_eq!(names, ["lost", "a", "a-b", "a-b-0", "c", "c."]);
    }
}
