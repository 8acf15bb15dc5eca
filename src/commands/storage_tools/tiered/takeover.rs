//! `barnabas tiered adopt` and `take-over`: print the plan, and carry it out. Each step can be repeated,
//! and the store changes its owner last.
//!
//! To adopt a segment is to add it to `__remote_log_metadata`, so that brokers serve it again. The
//! *listed* segments are those that this topic has.

use super::adoption::{self, Adoption};
use super::cluster::READ_ONLY_OPTION;
use super::listing::{list_segments, wait_for_leaders};
use super::ownership::{delete_given_up_segments, take_over};
use super::report::Presence;
use super::survey::Survey;
use super::{AdoptArgs, print};
use barnabas_base::units::{counted, time};
use barnabas_os::clock;
use barnabas_tiered_storage::owner::{Owner, Usage};
use barnabas_tool_support::output::print_error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Adopt,
    TakeOver,
}

/// Prints the plan, and carries it out with `--execute`. Returns false if a problem prevents that.
pub(super) async fn run(args: &AdoptArgs, goal: Goal) -> Result<bool, String> {
    let mut survey = Survey::take(&args.places).await?;
    survey.check_unknown_records(args.give_up_newer_records && !args.places.ignore_unknown_records);
    let (Some(owner), []) = (survey.owner.clone(), &survey.problems[..]) else {
        survey.problems.iter().for_each(print_error);
        return Ok(false);
    };
    let plan = adoption::plan(&mut survey, args).await?;
    plan.iter().for_each(|it| print(&describe(it, goal)));
    print(&describe_topics(&survey, goal));
    let takes_over = goal == Goal::TakeOver;
    if takes_over {
        print(&describe_owner(&survey, &owner));
    }
    let mut problems = find_problems(&mut survey, &owner, &plan, goal).await?;
    problems.extend(survey.other_store_of_brokers(&args.places).await?);
    if !args.give_up_newer_records && plan.iter().any(|it| it.replaced > 0) {
        problems.push(
            "a log has gone on with other records, so the newer records in the store cannot be \
             recovered. If it was restored, restore again with stopped producers. Otherwise add \
             --give-up-newer-records"
                .to_owned(),
        );
    }
    if !args.give_up_newer_records && plan.iter().any(|it| !it.forked.is_empty()) {
        problems.push(
            "two clusters have uploaded different records at the same offsets, and a log can have \
             only one of them. Remove the objects of the other one from the store, or add \
             --give-up-newer-records to go on without these records; see \
             docs/operate/tiered-storage.md#lost-disks-and-a-lost-list"
                .to_owned(),
        );
    }
    if takes_over
        && !args.give_up_newer_records
        && plan.iter().any(|it| !it.of_other_cluster.is_empty())
    {
        problems.push(
            "the other cluster may have the only copy of its newer records in the store. If it is \
             the one to keep, take the store over for that cluster. Otherwise add \
             --give-up-newer-records, or --keep-newer-records if this cluster should continue \
             after them"
                .to_owned(),
        );
    }
    if !problems.is_empty() {
        problems.iter().for_each(print_error);
        return Ok(false);
    }
    let has_changes = plan.iter().any(Adoption::has_work);
    if !has_changes && !takes_over {
        print("There is nothing to adopt.\n");
    } else if !args.execute {
        print("Nothing was changed. Repeat the command with --execute to carry out this plan.\n");
    } else {
        if has_changes {
            let patience = list_segments(&mut survey, &owner, &plan).await?;
            let count = plan.iter().map(|it| it.segments.len()).sum();
            let failed = wait_for_leaders(&mut survey.cluster, &plan, patience).await?;
            let logs = counted(failed, "log");
            if failed == 0 {
                print(&format!("Adopted {}.\n", counted(count, "segment")));
            } else if count == 0 && args.give_up_newer_records {
                // A leader may be unable to continue, as behind a damaged segment.
                print(&format!(
                    "Went on without the newer records of {logs}. Their segments stay listed, so \
                     a leader can still continue after them until its log gets a record.\n"
                ));
            } else {
                return Err(format!(
                    "the adoption has failed for {logs}. Restore again with stopped producers, or repeat \
                     the command with --give-up-newer-records"
                ));
            }
        }
        if takes_over {
            delete_given_up_segments(&mut survey, &owner, &plan).await?;
            take_over(&mut survey, &owner).await?;
            print(&format!("This cluster owns {} now.\n", survey.store));
        }
    }
    Ok(true)
}

fn describe(adoption: &Adoption, goal: Goal) -> String {
    let name = format!(
        "{}-{}",
        adoption.partition.name, adoption.partition.partition
    );
    let segments = &adoption.segments;
    let deleted = &adoption.deleted;
    let mut lines = Vec::new();
    if !deleted.is_empty() {
        lines.push(format!(
            "give up the offsets {} to {}, which are no longer in the store",
            deleted.start,
            deleted.end - 1
        ));
    }
    if let (Some(first), Some(end)) = (
        segments.first(),
        segments.iter().map(|it| it.offsets.end).max(),
    ) {
        let count = counted(segments.len(), "segment");
        let start = first.offsets.start;
        lines.push(format!(
            "adopt {count} with the offsets {start} to {}",
            end - 1
        ));
    }
    if let Some(newest) = adoption.newest() {
        let from = adoption.log.end;
        let to = newest.offsets.end;
        lines.push(format!("move the end of the log from {from} to {to}"));
    }
    if adoption.replaced > 0 {
        let count = counted(adoption.replaced, "segment");
        lines.push(format!(
            "leave {count} out, because the log has gone on with other records"
        ));
    }
    if !adoption.abandoned.is_empty() && goal == Goal::TakeOver {
        let count = counted(adoption.abandoned.len(), "segment");
        lines.push(format!("delete {count} of these from the store"));
    }
    if adoption.maybe_own > 0 {
        lines.push(format!(
            "leave {} with offsets that the log cannot serve; run `barnabas tiered adopt` again \
             after the take-over",
            counted(adoption.maybe_own, "segment")
        ));
    }
    if let Some(first) = adoption.forked.first() {
        lines.push(format!(
            "leave {} from the offset {} on out, because they are of more than one cluster",
            counted(adoption.forked.len(), "segment"),
            first.offsets.start
        ));
    }
    if !adoption.of_other_cluster.is_empty() {
        let verb = if goal == Goal::TakeOver {
            "delete"
        } else {
            "leave"
        };
        let count = counted(adoption.of_other_cluster.len(), "segment");
        lines.push(format!(
            "{verb} {count} that the other cluster has uploaded"
        ));
    }
    String::from_iter(lines.iter().map(|line| format!("{name}: {line}\n")))
}

/// What happens to the objects that no log of this cluster needs.
fn describe_topics(survey: &Survey, goal: Goal) -> String {
    let mut lines = Vec::new();
    for topic in &survey.topics {
        let compared = &topic.compared;
        let name = &topic.compared.name;
        let listed = survey
            .list
            .partitions()
            .filter(|it| it.partition.id == topic.id);
        let doomed: usize = match topic.presence {
            Presence::Unknown => listed
                .filter(|it| it.is_marked)
                .map(|it| it.all().count())
                .sum(),
            Presence::Exists | Presence::Uncertain => listed.map(|it| it.deleting.len()).sum(),
        };
        if doomed > 0 && goal == Goal::TakeOver {
            let count = counted(doomed, "segment");
            lines.push(format!(
                "{name}: delete {count} that this cluster has given up\n"
            ));
        } else if topic.presence == Presence::Unknown && !compared.unlisted.is_empty() {
            let count = counted(compared.unlisted.len(), "object");
            lines.push(format!(
                "{name}: leave {count}, because the cluster has no topic with the id {}\n",
                topic.id
            ));
        }
    }
    lines.concat()
}

fn describe_owner(survey: &Survey, owner: &Owner) -> String {
    let store = &survey.store;
    match owner.usage {
        Usage::InUse(mark) if survey.is_behind => {
            let age = time(clock::wall_ms().saturating_sub(mark.written_ms).max(0) as f64 / 1000.0);
            format!(
                "Take {store} from the cluster that has used it {age} ago. That one must be gone for good.\n"
            )
        }
        Usage::InUse(_) | Usage::Unknown | Usage::Unused => {
            format!(
                "Take {store} from any other cluster with this id. That one must be gone for good.\n"
            )
        }
    }
}

/// The reasons why the plan must not be carried out.
async fn find_problems(
    survey: &mut Survey,
    owner: &Owner,
    plan: &[Adoption],
    goal: Goal,
) -> Result<Vec<String>, String> {
    let mut problems = Vec::new();
    if goal == Goal::TakeOver && survey.is_read_only().await? {
        problems.push(format!(
            "{READ_ONLY_OPTION} is true; `barnabas tiered adopt` leaves the store as it is"
        ));
    }
    // With the wrong store, all listed segments would seem to have been deleted.
    let mut listed = survey.list.partitions().flat_map(|it| it.finished.values());
    if listed.any(|it| it.is_in(None) && !it.is_in(Some(owner.store_id))) {
        problems.push(format!(
            "the cluster has copied its segments to another store than {}",
            survey.store
        ));
    }
    let adopting = plan.iter().filter(|it| !it.segments.is_empty());
    let mut names = Vec::from_iter(adopting.map(|it| it.partition.name.as_str()));
    names.dedup();
    // Brokers delete the listed segments of a topic that is not tiered.
    for name in survey.cluster.untiered(&names).await? {
        problems.push(format!("{name} has segments in the store, but is not tiered: set remote.storage.enable=true for it"));
    }
    if let Some(adoption) = plan.iter().find(|it| it.needs_later_epoch) {
        problems.push(format!(
            "the leader epoch of {}-{} is too close to that of its newer records in the store. Stop all \
             nodes, raise the epochs with `barnabas quorum rebuild`, and start them again. A backup that \
             was restored before needs one more rebuild for each such restore; see \
             docs/operate/disk-copies.md#restore-the-disks",
            adoption.partition.name, adoption.partition.partition
        ));
    }
    Ok(problems)
}
