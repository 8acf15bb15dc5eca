//! Prints the plan for the restore of a whole cluster.
//!
//! A cut is one restore point of the backup. A `Founding` is the new cluster that is made from it.

use std::collections::BTreeSet;

use super::text::{list, offsets, print};
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::{Founding, Layout};
use barnabas_base::units::counted;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_metadata::record::Record;

pub(super) fn print_plan(cut: &Cut, founding: &Founding, is_rehearsal: bool) {
    print(&describe(founding, is_rehearsal));
    warn_of_new_brokers(cut, &founding.layout);
    warn_of_topics(cut, &founding.layout);
}

fn describe(
    Founding {
        cut, image, layout, ..
    }: &Founding,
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
         Its voters are {}, and its brokers {}; --brokers names others.\n\
         Open transactions are aborted, and retention by time pauses for as long as the outage has lasted.\n{store}",
        offsets(&logs),
        cut.cluster_id,
        counted(topics, "topic"),
        counted(BTreeSet::from_iter(users).len(), "user"),
        counted(acls, "ACL"),
        list(&layout.voters),
        list(&layout.brokers),
    )
}

/// Warns of brokers that are neither former brokers nor voters. Partitions on a broker that never
/// starts stay offline.
fn warn_of_new_brokers(cut: &Cut, layout: &Layout) {
    let former = Layout::brokers_of(&cut.image().unwrap_or_default());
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
fn warn_of_topics(cut: &Cut, layout: &Layout) {
    let saved = cut.image().unwrap_or_default();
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
