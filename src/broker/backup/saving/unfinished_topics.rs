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
