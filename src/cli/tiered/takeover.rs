//! `barnabas tiered adopt` and `take-over`: print the plan, and carry it out. Each step can be repeated,
//! and the store changes its owner last.

use std::collections::BTreeMap;
use std::time::Duration;

use super::adoption::{self, Adoption};
use super::cluster::{ClusterClient, READ_ONLY_OPTION};
use super::report::Presence;
use super::survey::Survey;
use super::{AdoptArgs, print};
use barnabas_admin::Partition;
use barnabas_base::NodeId;
use barnabas_base::units::{counted, time};
use barnabas_os::{clock, random};
use barnabas_tiered_storage::list::APPEND_RECORDS_MAX;
use barnabas_tiered_storage::list::record::{Origin, list_partition_of};
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects;
use barnabas_tiered_storage::owner::{MARK_PARTITION, Mark, Owner, Usage, mark_record};
use barnabas_tool_support::output::print_error;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPLACE_ATTEMPTS: usize = 20;
/// The time that brokers get for their work, besides the wait for their next round.
const WORK_TIME: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Adopt,
    TakeOver,
}

/// Returns whether the plan has no problem.
pub(super) async fn run(args: &AdoptArgs, goal: Goal) -> Result<bool, String> {
    let mut survey = Survey::take(&args.places).await?;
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
    if !args.give_up_newer_records && plan.iter().any(|it| it.replaced > 0) {
        problems.push(
            "a log has got records since the restore, so newer ones in the store cannot return. Restore \
             again with stopped producers, or add --give-up-newer-records"
                .to_owned(),
        );
    }
    if takes_over && !args.give_up_newer_records && !keys_of_other_cluster(&plan).is_empty() {
        problems.push(
            "the other cluster may have the only copy of its newer records in the store. If it is the one \
             to keep, take the store over for that cluster. Otherwise add --give-up-newer-records, or \
             --keep-newer-records if this cluster should continue behind them"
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
            match wait_for_leaders(&mut survey.cluster, &plan, patience).await {
                Ok(()) => print(&format!("Adopted {}.\n", counted(count, "segment"))),
                // A leader may be unable to continue, as behind a damaged segment.
                Err(why) if count == 0 && args.give_up_newer_records => print_error(why),
                Err(why) => return Err(why),
            }
        }
        if takes_over {
            delete_segments_of_other_cluster(&mut survey, &owner, &plan).await?;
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
    let (segments, deleted, mut lines) = (&adoption.segments, &adoption.deleted, Vec::new());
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
        let (count, start) = (counted(segments.len(), "segment"), first.offsets.start);
        lines.push(format!(
            "adopt {count} with the offsets {start} to {}",
            end - 1
        ));
    }
    if let Some(newest) = adoption.newest() {
        let (from, to) = (adoption.log.end, newest.offsets.end);
        lines.push(format!("move the end of the log from {from} to {to}"));
    }
    if adoption.replaced > 0 {
        let count = counted(adoption.replaced, "segment");
        lines.push(format!(
            "leave {count} out, because the log has gone on with other records"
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
        let (compared, name) = (&topic.compared, &topic.compared.name);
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
        Usage::Marked(mark) if survey.is_behind => {
            let age = time(clock::wall_ms().saturating_sub(mark.written_ms).max(0) as f64 / 1000.0);
            format!(
                "Take {store} from the cluster that has used it {age} ago. That one must be gone for good.\n"
            )
        }
        Usage::Marked(_) | Usage::Unknown | Usage::Unused => {
            format!(
                "Take {store} from any other cluster with this id. That one must be gone for good.\n"
            )
        }
    }
}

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
    // All its segments would seem to be deleted.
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
             docs/operate/backups.md#restore-the-disks",
            adoption.partition.name, adoption.partition.partition
        ));
    }
    Ok(problems)
}

/// Returns the time that leaders may take to notice them.
async fn list_segments(
    survey: &mut Survey,
    owner: &Owner,
    plan: &[Adoption],
) -> Result<Duration, String> {
    let round_ms = survey
        .config
        .remote_log_manager_task_interval_ms
        .unsigned_abs();
    let patience = WORK_TIME + Duration::from_millis(round_ms.min(3_600_000));
    let cluster = &mut survey.cluster;
    // The leader of a tiered partition creates the list in its next round.
    let deadline = clock::now() + patience;
    let (_, list_partitions) = loop {
        match cluster.find_list().await? {
            Some(list) => break list,
            None if clock::now() < deadline => clock::sleep(POLL_INTERVAL).await,
            None => {
                return Err(
                    "the brokers do not create the list of segments; see their logs".to_owned(),
                );
            }
        }
    };
    // A leader continues only if the store has all records that it gives up.
    let starts = plan.iter().filter(|it| !it.deleted.is_empty());
    (cluster.delete_records(&starts.map(|it| (name(it), it.deleted.end)).collect())).await?;
    let origin = Origin {
        store: owner.store_id,
        metadata_offset: cluster.metadata_offset().await?,
    };
    for adoption in plan {
        let index = list_partition_of(adoption.partition.key(), list_partitions);
        // With the newest segments last, a leader may continue in steps, but never over a hole.
        for segments in adoption.segments.chunks(APPEND_RECORDS_MAX / 2) {
            let records = segments
                .iter()
                .flat_map(|it| it.adoption(&adoption.partition, origin));
            cluster.append(index, &Vec::from_iter(records)).await?;
        }
    }
    Ok(patience)
}

fn name(adoption: &Adoption) -> Partition {
    (
        adoption.partition.name.clone(),
        adoption.partition.partition,
    )
}

/// Waits until each log has its newest segment. The end of a log proves nothing, since producers move it too.
async fn wait_for_leaders(
    cluster: &mut ClusterClient,
    plan: &[Adoption],
    patience: Duration,
) -> Result<(), String> {
    let newest = plan.iter().filter_map(|it| Some((name(it), it.newest()?)));
    let (mut waiting, deadline) = (BTreeMap::from_iter(newest), clock::now() + patience);
    while let Some(((topic, index), segment)) = waiting.first_key_value() {
        if clock::now() >= deadline {
            return Err(format!(
                "the segments are listed, but the leader of {topic}-{index} has not continued at offset {}. \
                 See its log. If a producer has written to it, restore again, or repeat the command with \
                 --give-up-newer-records",
                segment.offsets.end
            ));
        }
        clock::sleep(POLL_INTERVAL).await;
        let ends = (cluster.ends(&Vec::from_iter(waiting.keys().cloned()))).await?;
        let has_end = |key: &Partition, it: &RemoteSegment| ends.get(key) >= Some(&it.offsets.end);
        // Records from before Kafka 0.11 have no epoch.
        waiting.retain(|key, it| !(has_end(key, it) && it.epochs.is_empty()));
        let reached = waiting.iter().filter(|(key, it)| has_end(key, it));
        let epochs = BTreeMap::from_iter(reached.map(|(key, it)| (key.clone(), it.last_epoch())));
        if epochs.is_empty() {
            continue;
        }
        for (partition, (epoch, end)) in cluster.epoch_ends(&epochs).await? {
            let segment = waiting.remove(&partition);
            if segment.is_some_and(|it| epoch != it.last_epoch() || end < it.offsets.end) {
                return Err(format!(
                    "{}-{} has got other records during the adoption, so the newer ones in the store \
                     cannot return. Restore again with stopped producers",
                    partition.0, partition.1
                ));
            }
        }
    }
    Ok(())
}

/// Manifests come first, so that none describes a segment whose records are gone.
fn keys_of_other_cluster(plan: &[Adoption]) -> Vec<String> {
    let mut keys = Vec::new();
    for suffix in objects::SUFFIXES.into_iter().rev() {
        for adoption in plan {
            let segments = adoption.of_other_cluster.iter();
            keys.extend(segments.map(|it| objects::key(&adoption.partition, it, suffix)));
        }
    }
    keys
}

/// A later restore would otherwise adopt them as records of this cluster.
async fn delete_segments_of_other_cluster(
    survey: &mut Survey,
    former: &Owner,
    plan: &[Adoption],
) -> Result<(), String> {
    let keys = keys_of_other_cluster(plan);
    if !keys.is_empty() {
        read_owner_again(survey, former).await?;
        let deleted = survey.objects.delete(keys).await;
        deleted.map_err(|why| format!("only some objects may be deleted: {why}"))?;
    }
    Ok(())
}

async fn take_over(survey: &mut Survey, former: &Owner) -> Result<(), String> {
    let usage = match survey.cluster.find_list().await? {
        None => Usage::Unused,
        Some((list, _)) => {
            let id = random::random_uuid();
            let record = mark_record(list, id, NodeId(-1), "");
            Usage::Marked(Mark {
                list,
                offset: survey.cluster.append(MARK_PARTITION, &[record]).await?,
                id,
                written_ms: clock::wall_ms(),
            })
        }
    };
    // The brokers of this cluster may renew their mark meanwhile.
    for _ in 0..REPLACE_ATTEMPTS {
        let current = read_owner_again(survey, former).await?;
        let has_mark = |it| survey.list.has_mark(it);
        let places = (current.places).after_take_over(current.usage.mark(), &has_mark);
        let replaced = current.replace(&survey.objects, usage, places).await;
        if replaced.map_err(|why| format!("{} cannot be taken over: {why}", survey.store))? {
            return Ok(());
        }
        clock::sleep(POLL_INTERVAL).await;
    }
    Err(format!(
        "{} cannot be taken over, because its owner object keeps changing; repeat the command",
        survey.store
    ))
}

/// Fails if another cluster has written to the store since the survey.
async fn read_owner_again(survey: &mut Survey, former: &Owner) -> Result<Owner, String> {
    let store = &survey.store;
    let current = Owner::read(&survey.objects).await;
    let current = current.map_err(|why| format!("{store} cannot be read: {why}"))?;
    let current = (current.filter(|it| it.store_id == former.store_id))
        .ok_or_else(|| format!("{store} is no longer the store of the plan; check its mount"))?;
    survey.cluster.read_list(&mut survey.list).await?;
    let is_known = |it: Mark| survey.list.has_mark(it) || former.marks().any(|old| old == it);
    if !current.marks().all(is_known) {
        return Err(format!(
            "the other cluster still writes to {store}: stop it first"
        ));
    }
    Ok(current)
}
