//! Prints the plan for the restore of a whole cluster.
//!
//! A cut is one restore point of the backup. A `Founding` is the new cluster that is made from it.
//!
//! - `differences`: what differs from the cluster as it last was
//! - `space`: the disk space that the brokers need
//! - `applications`: what the applications must do

mod applications;
mod differences;
mod space;

use std::collections::BTreeSet;

use self::differences::Snapshot;
pub(super) use self::space::check_space;
use super::expiry;
use super::source::Source;
use super::text::{capped, duration, list, offsets, print, time};
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::{Founding, Layout};
use barnabas_base::units::counted;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_metadata::record::Record;
use barnabas_os::clock;

/// Prints the plan, and returns its advice for the applications, which the last line repeats.
pub(super) async fn print_plan(
    source: &Source<'_>,
    cut: &Cut,
    founding: &Founding,
    is_rehearsal: bool,
) -> String {
    // `Founding::plan` has decoded the same metadata.
    let image = cut.image().unwrap_or_default();
    print(&describe(founding, &image, is_rehearsal));
    print(&space::describe(founding));
    warn_of_new_brokers(&image, &founding.layout);
    warn_of_topics(&image, &founding.layout);
    let newest_image = print_differences(source, &Snapshot { cut, image: &image }).await;
    warn_of_unused_segments(founding, source.config.backup_retention_ms);
    let now_ms = clock::wall_ms();
    if let Some(text) =
        expiry::describe_for_cluster(&founding.image, &source.config, cut.time_ms, now_ms)
    {
        print(&text);
    }
    let images = Vec::from_iter([&image].into_iter().chain(&newest_image));
    let advice = applications::advice(&source.archive, cut, &images).await;
    print(&advice);
    advice
}

/// Compares the chosen cut with the newest one that can be read, and returns the metadata of that.
async fn print_differences(source: &Source<'_>, chosen: &Snapshot<'_>) -> Option<MetadataImage> {
    let mut later = source.catalog.choices(None, true);
    later.retain(|it| *it > chosen.cut.name());
    for name in later {
        let read = source.archive.read_cut(name).await;
        let (image, cut) = match read.and_then(|cut| Ok((cut.image()?, cut))) {
            Ok(newest) => newest,
            Err(fault) => {
                print(&format!(
                    "The later cut of {} cannot be compared: {fault}.",
                    time(name.time_ms)
                ));
                if fault.is_loss() {
                    continue;
                }
                return None;
            }
        };
        let sections = differences::describe(
            chosen,
            &Snapshot {
                cut: &cut,
                image: &image,
            },
        );
        let newest = time(name.time_ms);
        print(&if sections.is_empty() {
            format!(
                "The newest cut, of {newest}, has the same topics, records, options, users, ACLs and quotas."
            )
        } else {
            format!(
                "Compared with the newest cut, of {newest}:\n{}",
                sections.join("\n")
            )
        });
        return Some(image);
    }
    None
}

/// Warns of the remote segments in the store that the cut does not name.
fn warn_of_unused_segments(founding: &Founding, retention_ms: i64) {
    let unused = &founding.cut.unused_segments;
    let topics = unused.iter().map(|it| {
        it.remote_log_segment_id
            .topic_id_partition
            .name
            .escape_debug()
            .to_string()
    });
    let topics = Vec::from_iter(BTreeSet::from_iter(topics));
    if !unused.is_empty() {
        print(&format!(
            "The store has {} that this cut does not use, of {}. The restored cluster deletes them once the \
             earlier cuts have expired, in about {}.",
            counted(unused.len(), "remote segment"),
            capped(&topics, ", "),
            duration(retention_ms)
        ));
    }
}

fn describe(
    Founding {
        cut, image, layout, ..
    }: &Founding,
    saved: &MetadataImage,
    is_rehearsal: bool,
) -> String {
    let settings = image.setting_records();
    let users = settings.iter().filter_map(|it| {
        if let Record::UserScramCredential(it) = it {
            Some(&it.name)
        } else {
            None
        }
    });
    let acls = settings
        .iter()
        .filter(|it| matches!(it, Record::AccessControlEntry(_)))
        .count();
    let topics = image
        .topics
        .iter()
        .filter(|it| !is_internal_for_tools(&it.name))
        .count();
    let logs = Vec::from_iter(
        cut.logs
            .iter()
            .filter(|it| !is_internal_for_tools(&it.partition.name)),
    );
    let store = if is_rehearsal {
        "It is a rehearsal, and can never write to the store."
    } else {
        "It takes the store over: the former cluster can no longer write there. If that one still runs, use --rehearse."
    };
    format!(
        "{}\nThe new cluster {} gets {}, {} and {}, with their options, groups, schemas and quotas.\n\
         Its voters are {}, and its brokers {}; --brokers names others. The former brokers were {}.\n\
         Open transactions are aborted, and retention by time pauses for as long as the outage has lasted.\n{store}",
        offsets(&logs),
        cut.cluster_id,
        counted(topics, "topic"),
        counted(BTreeSet::from_iter(users).len(), "user"),
        counted(acls, "ACL"),
        list(&layout.voters),
        list(&layout.brokers),
        list(&Layout::brokers_of(saved)),
    )
}

/// Warns of brokers that are neither former brokers nor voters. Partitions on a broker that never
/// starts stay offline.
fn warn_of_new_brokers(saved: &MetadataImage, layout: &Layout) {
    let former = Layout::brokers_of(saved);
    let mut new = layout.brokers.clone();
    new.retain(|id| !former.contains(id) && !layout.voters.contains(id));
    if !new.is_empty() {
        print(&format!(
            "Check --brokers: the former brokers were {}, and partitions stay offline unless you also start {}.",
            list(&former),
            list(&new)
        ));
    }
}

/// Warns of topics that get fewer replicas than they had, or that were being restored at the time
/// of the cut.
fn warn_of_topics(saved: &MetadataImage, layout: &Layout) {
    let count = layout.brokers.len();
    if saved
        .topics
        .iter()
        .any(|it| it.partitions.values().any(|it| it.replicas.len() > count))
    {
        print(&format!(
            "Topics with more replicas get only {count}, and keep their min.insync.replicas."
        ));
    }
    for topic in saved
        .topics
        .sorted()
        .into_iter()
        .filter(|it| saved.is_being_restored(&it.name))
    {
        print(&format!(
            "The topic {} was being restored at that time, and is unfinished.",
            topic.name
        ));
    }
}
