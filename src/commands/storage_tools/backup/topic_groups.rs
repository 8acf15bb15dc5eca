//! The groups of a topic that is being restored: lists their saved offsets, and sends those to the
//! coordinators.

use std::time::Duration;

use super::RestoreArgs;
use super::source::Source;
use super::text::{losses, print, progress, time, waiting};
use barnabas_backup::catalog::CutName;
use barnabas_backup::restoring::groups::{offsets_of_topic, wait_for_cut_without};
use barnabas_backup::restoring::topic::{Append, GroupOffsets};
use barnabas_backup::restoring::{LoadSource, Patience, Selection};
use barnabas_base::TopicId;
use barnabas_client::{Cluster, Retries, Target};
use barnabas_metadata::restores::TopicStage;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// How long a request is retried while the group lacks a coordinator.
const PATIENCE: Duration = Duration::from_secs(60);

/// The wait for the cut after a deletion: two intervals and the time to save it, but not too long.
const CUT_TIME: Duration = Duration::from_secs(10);
const WAIT_FOR_CUT_MAX: Duration = Duration::from_secs(60);

/// The errors that pass once the coordinator is ready and has the new topic in its metadata.
const PASSING_ERRORS: [ErrorCode; 6] = [
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::RequestTimedOut,
];

/// A group whose offsets cannot be set, however often the command is repeated.
pub(super) struct UnsetGroup<'a> {
    group: &'a GroupOffsets,
    reason: &'static str,
}

/// The complete cut after the chosen one. If the topic was deleted between them, it has the groups'
/// last commits.
#[derive(Clone, Copy)]
pub(super) enum NextCut {
    Saved(CutName),
    /// The topic was deleted after the newest cut.
    Due,
    None,
}

/// Prints what happens to the groups, and returns the offsets that this run has to set. `stage` is
/// `None` for a topic that an earlier release has begun to restore.
pub(super) async fn plan(
    args: &RestoreArgs,
    source: &Source<'_>,
    selection: &Selection<'_>,
    next_cut: NextCut,
    stage: Option<TopicStage>,
) -> Result<Vec<GroupOffsets>, String> {
    if stage == Some(TopicStage::Records) {
        print("An earlier run has dealt with the offsets of its groups, which stay as they are.");
        return Ok(Vec::new());
    }
    if args.without_groups || stage.is_none() {
        print("Groups get no offsets for it, so their consumers begin at auto.offset.reset.");
        return Ok(Vec::new());
    }
    let next_cut = match next_cut {
        NextCut::Saved(name) => Some(name),
        NextCut::Due if args.execute => wait_for_cut(source, selection).await,
        NextCut::Due => {
            print("The groups' last commits will be in the next cut, for which --execute waits.");
            None
        }
        NextCut::None => None,
    };
    let report = waiting();
    let load = LoadSource {
        archive: &source.archive,
        tolerance: source.tolerance(),
        patience: if args.execute {
            Patience::Unlimited(&report)
        } else {
            Patience::Brief
        },
        progress: &progress("Of the groups, read"),
    };
    let read = offsets_of_topic(&load, selection, next_cut).await;
    let (groups, damage) = read.map_err(|why| {
        format!(
            "the offsets of the groups cannot be read: {why}. --allow-loss takes those that are readable, and \
             --without-groups restores only the records."
        )
    })?;
    if let Some(text) = losses(&damage) {
        print(&format!("{text} So groups can get older offsets, or none."));
    }
    let topic = &selection.logs[0].partition.name;
    let name = args.name.as_ref().unwrap_or(topic);
    print(&describe(&groups, topic, name));
    Ok(groups)
}

/// Waits for the first cut after the deletion of the topic, and warns if none comes.
async fn wait_for_cut(source: &Source<'_>, selection: &Selection<'_>) -> Option<CutName> {
    print("Waiting for the next cut, which has the groups' last commits.");
    let interval = Duration::from_millis(source.config.backup_interval_ms.unsigned_abs().into());
    let deadline = clock::now() + WAIT_FOR_CUT_MAX.min(2 * interval + CUT_TIME);
    let topic = selection.logs[0].partition.id;
    let last = selection.cut.name();
    let why = match wait_for_cut_without(&source.archive, topic, last, deadline).await {
        Ok(Some(name)) => return Some(name),
        Ok(None) => "No complete cut has followed".to_owned(),
        Err(fault) => format!("The next cut cannot be read: {fault}"),
    };
    print(&format!(
        "{why}. So groups receive the records again that they have committed since {}.",
        time(last.time_ms)
    ));
    None
}

/// The lines of the plan about the groups. `name` is the new name of the saved `topic`.
fn describe(groups: &[GroupOffsets], topic: &str, name: &str) -> String {
    if groups.is_empty() {
        return "No group had offsets for it.".to_owned();
    }
    let mut lines = vec![
        "Before anyone can read it, these groups get their offsets back, by partition:".to_owned(),
    ];
    for group in groups {
        let offsets = group.partitions.iter();
        let offsets = Vec::from_iter(offsets.map(|it| format!("{}={}", it.partition, it.offset)));
        lines.push(format!("  {}: {}", title(group), offsets.join(", ")));
    }
    lines.push(
        "Their consumers can keep running, and get the records from these offsets on.".to_owned(),
    );
    if groups.iter().any(|it| it.is_share_group) {
        lines.push(
            "Share groups get only their start offsets, so later records are delivered again even if they were acknowledged."
                .to_owned(),
        );
    }
    if name != topic {
        lines.push(format!(
            "The offsets are set for {name}, and those for {topic} stay as they are. --without-groups sets none."
        ));
    }
    lines.join("\n")
}

/// Sets the offsets of all groups, and returns those for which that is impossible.
pub(super) async fn restore<'a>(
    cluster: &mut Cluster,
    topic: TopicId,
    groups: &'a [GroupOffsets],
) -> Result<Vec<UnsetGroup<'a>>, String> {
    let mut unset = Vec::new();
    for group in groups {
        let reason = restore_group(cluster, topic, group)
            .await
            .map_err(|why| format!("the offsets of the {} cannot be set: {why}", title(group)))?;
        unset.extend(reason.map(|reason| UnsetGroup { group, reason }));
    }
    Ok(unset)
}

/// Returns `None` if the offsets are set, or else why they cannot be.
async fn restore_group(
    cluster: &mut Cluster,
    topic: TopicId,
    group: &GroupOffsets,
) -> Result<Option<&'static str>, String> {
    let request = Append::of_group(topic, group.clone()).to_request();
    let mut retries = Retries::new(PATIENCE);
    loop {
        let coordinator = cluster.group_coordinator(&group.id).await;
        let coordinator = coordinator.map_err(|why| why.to_string())?;
        let coordinator =
            coordinator.map_err(|code| format!("it has no coordinator ({code:?})"))?;
        let why = match cluster
            .call_once(Target::Broker(coordinator), &request, 0)
            .await
        {
            Ok(response) => {
                let why = String::from_utf8_lossy(&response.content).into_owned();
                match ErrorCode::from_code(response.error_code) {
                    Some(ErrorCode::None) => return Ok(None),
                    Some(ErrorCode::NotLeaderOrFollower) => {
                        return Ok(Some("its coordinator runs an earlier release"));
                    }
                    Some(ErrorCode::GroupIdNotFound) => {
                        return Ok(Some("a group of another type has its id now"));
                    }
                    Some(code) if PASSING_ERRORS.contains(&code) => why,
                    Some(_) | None => return Err(why),
                }
            }
            Err(error) => error.to_string(),
        };
        if !retries.wait().await {
            return Err(why);
        }
        // If this failure lasts, the next attempt runs into it too and reports it.
        let _ = cluster.refresh().await;
    }
}

/// Prints the offsets that the operator has to set, in the format of `--from-file`.
pub(super) fn print_unset(unset: &[UnsetGroup<'_>], topic: &str) {
    for UnsetGroup { group, reason } in unset {
        print(&format!(
            "The offsets of the {} could not be set, since {reason}. Stop its consumers, and set \
             these with --reset-offsets --from-file once the topic is restored:",
            title(group)
        ));
        for it in &group.partitions {
            print(&format!("{topic},{},{}", it.partition, it.offset));
        }
    }
}

fn title(group: &GroupOffsets) -> String {
    let kind = if group.is_share_group {
        "share group"
    } else {
        "group"
    };
    format!("{kind} {}", group.id.escape_debug())
}
