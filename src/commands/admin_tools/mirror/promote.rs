//! `barnabas mirror promote`: makes mirrored topics writable.

use std::time::Duration;

use clap::Args;

use super::arguments::{GroupArgs, SourceArgs, TargetArgs, TopicArgs};
use super::extras::ExtraArgs;
use super::status::delay;
use crate::values;
use barnabas_admin::Mode;
use barnabas_admin::mirror_problems::refusal;
use barnabas_base::text::printable;
use barnabas_base::units::counted;
use barnabas_mirror::{PlannedMove, Promotion, TopicState};
use barnabas_os::clock;
use barnabas_protocol::mirror::refused_topics;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::time::format_datetime;

#[derive(Debug, Args)]
pub(super) struct PromoteArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    topics: TopicArgs,
    #[command(flatten)]
    groups: GroupArgs,
    #[command(flatten)]
    extras: ExtraArgs,
    /// Do without the source, after a disaster, and say what may be lost.
    #[arg(long, conflicts_with_all = ["source_server", "source_config", "quiet_time", "timeout", "groups", "exclude_groups", "acls", "source_registry"])]
    allow_loss: bool,
    /// How long the source must get no record and no commit.
    #[arg(long, value_name = "TIME", value_parser = values::interval, default_value = "5s")]
    quiet_time: Duration,
    /// How long to wait until the copies have all records.
    #[arg(long, value_name = "TIME", value_parser = values::interval, default_value = "1min")]
    timeout: Duration,
    /// Carry out the promotion.
    #[arg(long)]
    execute: bool,
}

pub(super) async fn run(args: &PromoteArgs) -> Result<String, String> {
    if !args.allow_loss && !args.source.is_given() {
        return Err(
            "for a planned move, name the source with --source-server. If the source is lost, pass \
             --allow-loss"
                .to_owned(),
        );
    }
    let mut promotion = Promotion::of(&args.target.options()?, &args.topics.selection()?).await?;
    let earlier = std::mem::take(&mut promotion.promoted);
    if !earlier.is_empty() {
        print_line(format!("Promoted earlier: {}.", earlier.join(", ")));
    }
    let names = promotion.names();
    if names.is_empty() {
        if !args.allow_loss {
            connect(args).await?.check_earlier(&mut promotion).await?;
        }
        return Ok(String::new());
    }
    let result = if args.allow_loss {
        promote_with_loss(args, &mut promotion).await
    } else {
        promote_as_planned(args, &mut promotion).await
    };
    if !promotion.promoted.is_empty() {
        print_line(format!(
            "Promoted, and writable now: {}.",
            promotion.promoted.join(", ")
        ));
    }
    result?;
    if !args.execute {
        print_line(format!(
            "Nothing was changed. Add --execute to promote {}.",
            names.join(", ")
        ));
    }
    Ok(String::new())
}

async fn connect(args: &PromoteArgs) -> Result<PlannedMove, String> {
    let source = args.source.options()?;
    let groups = args.groups.selection()?;
    let planned = PlannedMove::connect(&source, groups, args.quiet_time, args.timeout).await;
    planned.map_err(|why| {
        format!("{why}\nIf the source is lost, pass --allow-loss in place of its address.")
    })
}

async fn promote_as_planned(args: &PromoteArgs, promotion: &mut Promotion) -> Result<(), String> {
    let mut planned = connect(args).await?;
    let groups = args.groups.selection()?;
    let unpromoted = |why| format!("{why}\nNo topic is promoted.");
    let extras = Box::pin(args.extras.connect(&args.source, &args.target, &groups));
    let extras = extras.await.map_err(unpromoted)?;
    if args.execute {
        promotion.resume().await?;
    }
    let state = promotion.check(&mut planned).await.map_err(unpromoted)?;
    let mode = if args.execute {
        Mode::Execute
    } else {
        Mode::Validate
    };
    let finished = Box::pin(extras.finish(promotion.names(), mode));
    let remarks = finished.await.map_err(unpromoted)?;
    print_line(format!(
        "The source has stopped changing, and nothing is missing: {}, {}.",
        counted(state.partitions(), "partition"),
        counted(state.groups(), "group"),
    ));
    for remark in state.remarks.iter().chain(&remarks) {
        print_line(format!("Note: {}.", printable(remark)));
    }
    if args.execute {
        promotion.execute_planned(&mut planned, &state).await?;
    }
    Ok(())
}

async fn promote_with_loss(args: &PromoteArgs, promotion: &mut Promotion) -> Result<(), String> {
    let now_ms = clock::wall_ms();
    let states = promotion.states().await?;
    for state in &states {
        print_line(losses(state, now_ms).join("\n  "));
    }
    for topic in refused_topics(states.iter().map(|it| &it.topic)) {
        print_line(refusal(topic));
    }
    print_line(
        "A transaction may be whole in one partition and absent in another, which no log shows.",
    );
    print_line(
        "Schemas and ACLs of the last seconds may be missing, and share groups are never copied.",
    );
    if args.execute {
        promotion.execute().await?;
    }
    Ok(())
}

/// A line about a topic, and one for each of its known losses.
fn losses(state: &TopicState, now_ms: i64) -> Vec<String> {
    let name = &state.topic.name;
    let report = &state.topic.report;
    let newest = state
        .partitions
        .values()
        .map(|it| it.last_record.timestamp)
        .max();
    let mut lines = vec![match newest.filter(|it| *it >= 0) {
        _ if report.delay_ms >= 0 => format!(
            "{name} has all that its source had at {}, {} ago. Later records may be lost.",
            utc(now_ms - report.delay_ms),
            delay(report.delay_ms)
        ),
        Some(newest) => format!(
            "{name}: no broker has a report on how complete it is. Its newest record is of {}. \
             Records from before then may be lost too.",
            utc(newest)
        ),
        None => format!(
            "{name}: no broker has a report on how complete it is. It may have no records at all."
        ),
    }];
    if !report.problem.is_empty() {
        let why = printable(&report.problem);
        lines.push(format!("The mirror has last reported: {why}."));
    }
    for it in &report.partitions {
        let end = state
            .partitions
            .get(&it.partition)
            .map_or(it.copied_end, |at| at.log_end);
        if it.is_stopped && !it.problem.is_empty() {
            let why = printable(&it.problem);
            lines.push(format!("Partition {} has stopped: {why}.", it.partition));
        } else if (0..it.source_end).contains(&end) {
            lines.push(format!(
                "Partition {} lacks at least {}, from offset {end} on.",
                it.partition,
                records(it.source_end - end)
            ));
        }
        if it.missed > 0 {
            let missed = records(it.missed);
            lines.push(format!("Partition {} has a gap of {missed}.", it.partition));
        }
    }
    for (index, at) in state
        .partitions
        .iter()
        .filter(|it| it.1.open_transactions > 0)
    {
        lines.push(format!(
            "Partition {index} lacks the end of {}. It is aborted here, even if the source has \
             committed it.",
            counted(at.open_transactions.unsigned_abs() as usize, "transaction")
        ));
    }
    for group in report.groups.iter().filter(|it| !it.has_members) {
        let id = printable(&group.group);
        lines.push(if !group.problem.is_empty() {
            format!(
                "The group {id} may repeat or skip records: {}.",
                printable(&group.problem)
            )
        } else if group.delay_ms >= 0 {
            format!(
                "The group {id} may read again what it had not committed by {}.",
                utc(now_ms - group.delay_ms)
            )
        } else {
            format!("The group {id} has not got its last offsets, and may read records again.")
        });
    }
    lines
}

fn records(count: i64) -> String {
    counted(count.try_into().unwrap_or(usize::MAX), "record")
}

fn utc(ms: i64) -> String {
    let text = format_datetime("yyyy-MM-dd'T'HH:mm:ss'Z'", ms);
    text.unwrap_or_else(|_| ms.to_string())
}
