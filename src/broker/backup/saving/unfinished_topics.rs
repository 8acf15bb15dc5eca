//! Finds the expired cuts from which `barnabas restore --topic` is still loading. Such a cut may
//! have the only copy of a deleted topic, so the sweep keeps it until the topic opens or is deleted.
//!
//! A *cut* is a snapshot of the cluster. The options of an unfinished topic contain a checksum of
//! its *source*: the name of the cut, and the name that the topic has in it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::archive::Archive;
use crate::catalog::CutName;
use crate::fault::Fault;
use crate::restoring::topic::source_checksum;
use barnabas_metadata::image::MetadataImage;

/// A topic that is being restored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct UnfinishedTopic {
    name: Arc<str>,
    source: u32,
}

/// Returns those of the `expired` cuts that unfinished topics need. `all` are the cuts in the
/// store. `current_image` returns metadata with all changes that were committed before its call.
pub(super) async fn needed_cuts<F: Future<Output = Result<Arc<MetadataImage>, Fault>>>(
    expired: &[CutName],
    all: &[CutName],
    archive: &Archive,
    mut current_image: impl FnMut() -> F,
) -> Result<BTreeSet<CutName>, Fault> {
    let mut needed = BTreeSet::new();
    let mut searched = BTreeSet::new();
    // A search can take minutes, in which a further restore may begin. So the last step before the
    // deletion is always a look at current metadata that shows no new topic.
    while !expired.is_empty() {
        let mut topics = unfinished_topics(&*current_image().await?);
        topics.retain(|it| searched.insert(it.clone()));
        if topics.is_empty() {
            break;
        }
        // Most topics return under their own name, which finds the cut without a download.
        let mut renamed = BTreeSet::new();
        for UnfinishedTopic { name, source } in topics {
            match all.iter().find(|it| source_checksum(**it, &name) == source) {
                Some(cut) => needed.insert(*cut),
                None => renamed.insert(source),
            };
        }
        needed.extend(cuts_with_sources(expired, &renamed, archive).await?);
    }
    Ok(needed)
}

fn unfinished_topics(image: &MetadataImage) -> Vec<UnfinishedTopic> {
    let topics = image.topics.iter().filter_map(|topic| {
        Some(UnfinishedTopic {
            name: topic.name.clone(),
            source: image.restore_source(&topic.name)?,
        })
    });
    topics.collect()
}

/// Reads the cuts, and returns those in which some topic has one of these checksums.
async fn cuts_with_sources(
    cuts: &[CutName],
    sources: &BTreeSet<u32>,
    archive: &Archive,
) -> Result<Vec<CutName>, Fault> {
    let mut found = Vec::new();
    if sources.is_empty() {
        return Ok(found);
    }
    for &name in cuts {
        let cut = match archive.read_cut(name).await {
            // No restore can continue from a damaged cut.
            Err(fault) if fault.is_loss() => continue,
            cut => cut?,
        };
        let mut topics = cut.logs.iter().map(|it| &it.partition.name);
        if topics.any(|topic| sources.contains(&source_checksum(name, topic))) {
            found.push(name);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::cut::image_of;
    use crate::testkit::{TestBackup, empty_log, topic_id};
    use barnabas_metadata::image::configs::ResourceType;
    use barnabas_metadata::record::{ConfigRecord, Record, TopicRecord};
    use barnabas_metadata::restores::options_while_restored;

    /// Writes four cuts with the topic `saved`.
    async fn write_cuts(backup: &TestBackup) -> Vec<CutName> {
        let log = empty_log("saved", topic_id(9));
        let mut names = Vec::new();
        for number in 0..4 {
            names.push(backup.write_cut(number, &[&log]).await.name());
        }
        names
    }

    /// An image in which these topics are being restored from the topic `saved` of these cuts.
    fn restoring(topics: &[(&str, CutName)]) -> Arc<MetadataImage> {
        let mut records = Vec::<Record>::new();
        for (&(topic, cut), number) in topics.iter().zip(1..) {
            records.push(Record::from(TopicRecord {
                name: topic.into(),
                topic_id: topic_id(number),
            }));
            let options = options_while_restored(source_checksum(cut, "saved"));
            records.extend(options.map(|(name, value)| {
                Record::from(ConfigRecord {
                    resource_type: ResourceType::Topic.code(),
                    resource_name: topic.to_owned(),
                    name: name.to_owned(),
                    value: Some(value),
                })
            }));
        }
        Arc::new(image_of(&records).unwrap())
    }

    /// The needed cuts if all but the last have expired.
    async fn needed(
        cuts: &[CutName],
        image: Arc<MetadataImage>,
        backup: &TestBackup,
    ) -> Result<Vec<CutName>, Fault> {
        let current_image = || ready(Ok(image.clone()));
        let needed = needed_cuts(&cuts[..3], cuts, &backup.archive, current_image);
        needed.await.map(Vec::from_iter)
    }

    #[tokio::test]
    async fn the_cut_of_a_topic_that_keeps_its_name_is_found_without_a_download() {
        let backup = TestBackup::new();
        let cuts = write_cuts(&backup).await;
        backup.fail_reads_of(&cuts[0].to_string());
        let image = restoring(&[("saved", cuts[1])]);
        assert_eq!(needed(&cuts, image, &backup).await.unwrap(), [cuts[1]]);
        assert_eq!(needed(&cuts, restoring(&[]), &backup).await.unwrap(), []);
    }

    #[tokio::test]
    async fn the_search_for_the_cut_of_a_renamed_topic_skips_only_damaged_cuts() {
        let backup = TestBackup::new();
        let cuts = write_cuts(&backup).await;
        let image = restoring(&[("renamed", cuts[2])]);
        backup.overwrite(&cuts[0].to_string(), b"damaged");
        let found = needed(&cuts, image.clone(), &backup).await;
        assert_eq!(found.unwrap(), [cuts[2]]);
        backup.fail_reads_of(&cuts[1].to_string());
        assert!(needed(&cuts, image, &backup).await.unwrap_err().may_pass());
    }

    #[tokio::test]
    async fn a_restore_that_begins_during_the_search_keeps_its_cut_too() {
        let backup = TestBackup::new();
        let cuts = write_cuts(&backup).await;
        let topics = [("first", cuts[2]), ("second", cuts[0])];
        let mut begun = 0;
        let current_image = || {
            begun = topics.len().min(begun + 1);
            ready(Ok(restoring(&topics[..begun])))
        };
        let needed = needed_cuts(&cuts[..3], &cuts, &backup.archive, current_image);
        assert_eq!(needed.await.unwrap(), [cuts[0], cuts[2]].into());
    }
}
