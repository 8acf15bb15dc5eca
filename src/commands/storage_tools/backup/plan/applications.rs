//! What the applications must do after a restore.
//!
//! Kafka Streams keeps its stores on local disks, and takes them for a prefix of their changelogs.
//! After a restore they contain records that the cluster has lost, and the application would count
//! those in silence.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::backup::text::capped;
use barnabas_backup::Archive;
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::groups::group_ids;
use barnabas_metadata::image::MetadataImage;

const CHANGELOG_SUFFIX: &str = "-changelog";
/// The saved groups are downloaded for the names of applications only up to this size.
const GROUP_BYTES_MAX: i64 = 256 << 20;

/// The sentence about local state. `images` are those of the chosen and of the newest cut.
pub(super) async fn advice(archive: &Archive, cut: &Cut, images: &[&MetadataImage]) -> String {
    let topics = images.iter().flat_map(|it| it.topics.iter());
    let mut changelogs = Vec::from_iter(topics.map(|it| &*it.name));
    changelogs.retain(|it| it.ends_with(CHANGELOG_SUFFIX));
    let advice = "Before a Kafka Streams application starts, delete the state directory (state.dir) of each of its \
                  instances, or its results will be wrong.";
    if changelogs.is_empty() {
        // A store can lack a changelog, so there may be such applications all the same.
        return advice.to_owned();
    }
    // The groups only improve the names, and the restore itself reports it if they are damaged.
    let groups = group_ids(archive, cut, GROUP_BYTES_MAX).await;
    let groups = groups.ok().flatten().unwrap_or_default();
    let names = BTreeSet::from_iter(changelogs.iter().map(|it| application(it, &groups)));
    format!(
        "{advice} The backup shows these: {}.",
        capped(&Vec::from_iter(names), ", ")
    )
}

/// The name of a changelog is `APPLICATION-STORE-changelog`, and both parts can contain hyphens. The
/// id of the application is also that of its group, which shows where the first part ends.
fn application(changelog: &str, groups: &BTreeSet<Arc<str>>) -> String {
    let stem = changelog
        .strip_suffix(CHANGELOG_SUFFIX)
        .unwrap_or(changelog);
    let mut prefixes = stem.rmatch_indices('-').map(|(at, _)| &stem[..at]);
    match prefixes.find(|it| groups.contains(*it)) {
        Some(id) => id.to_owned(),
        None => format!("the owner of {changelog}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_is_the_longest_group_that_begins_the_name_of_a_changelog() {
        let groups = BTreeSet::from(["word", "word-count"].map(Arc::from));
        assert_eq!(
            application("word-count-my-store-changelog", &groups),
            "word-count"
        );
        assert_eq!(
            application("words-x-changelog", &groups),
            "the owner of words-x-changelog"
        );
    }
}
