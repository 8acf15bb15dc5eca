//! `--reset-offsets`: computes new offsets for groups without members, and commits them with
//! `--execute`.

use super::arguments::{SCENARIOS, number};
use super::failure::{Failure, nested, print_failure};
use super::groups::{all_known, describe_group, first_failure};
use super::json;
use super::list::selected_groups;
use super::partitions::{Offsets, Selection, partitions_of};
use super::plan::{self, Plan};
use crate::admin::exception;
use crate::json_output;
use barnabas_admin::{Admin, Partition};
use barnabas_base::logging::warn;
use barnabas_base::order::CollectTree;
use barnabas_client::{EARLIEST, LATEST};
use barnabas_command::exception::Exception;
use barnabas_command::options::Options;
use barnabas_command::output::Width::Fixed;
use barnabas_command::output::{print_line, print_table};
use barnabas_command::time;
use barnabas_config::release::Release;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};

const LOGGER: &str = "barnabas::tools::consumer_groups::reset";

/// Where offsets are reset to.
#[derive(Debug)]
pub(crate) enum Scenario {
    Offset(i64),
    Earliest,
    Latest,
    /// The current offset, or the end of a partition without one.
    Current,
    /// The current offset plus this number.
    Shift(i64),
    /// The first record since this time in milliseconds since 1970.
    Timestamp(i64),
    /// The offsets of a file, for the tool of this release.
    Plan(Plan, Release),
}

impl Scenario {
    pub(crate) fn parse(options: &Options, release: Release) -> Result<Self, Failure> {
        if let Some(offset) = number(options, "to-offset")? {
            Ok(Self::Offset(offset))
        } else if let Some(count) = number(options, "shift-by")? {
            Ok(Self::Shift(count))
        } else if let Some(text) = options.value("to-datetime") {
            Ok(Self::Timestamp(time::parse_datetime(text)?))
        } else if let Some(text) = options.value("by-duration") {
            let duration_ms = time::parse_duration_ms(text)?;
            Ok(Self::Timestamp(clock::wall_ms() - duration_ms))
        } else if let Some(file) = options.value("from-file") {
            let mut groups = options.values("group");
            let single_group = groups.next().filter(|_| groups.next().is_none());
            Ok(Self::Plan(Plan::read(file, single_group)?, release))
        } else if options.has("to-earliest") {
            Ok(Self::Earliest)
        } else if options.has("to-latest") {
            Ok(Self::Latest)
        } else if options.has("to-current") {
            Ok(Self::Current)
        } else {
            let scenarios = SCENARIOS.map(|name| format!("[{name}]")).join(", ");
            Err(Failure::Usage(format!(
                "Option '[reset-offsets]' requires one of the following scenarios: [{scenarios}]"
            )))
        }
    }

    /// Compares the rows of a file with the selected groups and with the cluster.
    pub(crate) async fn check(
        &self,
        admin: &mut Admin,
        groups: &[String],
    ) -> Result<(), Exception> {
        if let Self::Plan(plan, _) = self {
            plan.check(admin, groups).await?;
        }
        Ok(())
    }
}

pub(super) async fn reset_offsets(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let has_scope = ["all-topics", "topic", "from-file"]
        .iter()
        .any(|scope| options.has(scope));
    if !has_scope {
        return Err(Failure::Usage(
            "One of the reset scopes should be defined: --all-topics, --topic.".to_owned(),
        ));
    }
    let scenario = Scenario::parse(options, Release::V4_1)?;
    let ids = selected_groups(admin, options).await?;
    scenario.check(admin, &ids).await?;
    let mut resets: Vec<(String, Offsets)> = Vec::new();
    for id in ids {
        let offsets = match state_with_members(admin, &id).await? {
            None => reset_group(admin, options, &id, &scenario).await?,
            Some(state) => {
                refuse_active_group(&id, &state);
                Offsets::new()
            }
        };
        resets.push((id, offsets));
    }
    print_resets(&resets, options);
    Ok(())
}

pub(crate) fn refuse_active_group(id: &str, state: &str) {
    print_failure(format_args!(
        "Assignments can only be reset if the group '{id}' is inactive, but the current state is \
         {state}."
    ));
}

/// The state of a group with members. A group that does not exist yet has none.
async fn state_with_members(admin: &mut Admin, id: &str) -> Result<Option<String>, Exception> {
    match describe_group(admin, id).await {
        Ok(group) => {
            Ok(Some(group.state).filter(|state| !["Empty", "Dead"].contains(&state.as_str())))
        }
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(nested(&error)),
    }
}

async fn reset_group(
    admin: &mut Admin,
    options: &Options,
    id: &str,
    scenario: &Scenario,
) -> Result<Offsets, Failure> {
    let mut committed = Offsets::new();
    if options.has("all-topics") || matches!(scenario, Scenario::Current | Scenario::Shift(_)) {
        let found = admin.committed_offsets(id).await;
        let found = all_known(found.map_err(|error| nested(&error.into()))?)?.into_iter();
        committed.extend(found.map(|(partition, next)| (partition, next.offset)));
    }
    // A plan has its own partitions.
    let partitions = if matches!(scenario, Scenario::Plan(..)) {
        Vec::new()
    } else if options.has("all-topics") {
        committed.keys().cloned().collect()
    } else {
        selected_partitions(admin, options, "topic").await?
    };
    let offsets = new_offsets(admin, id, &partitions, &committed, scenario).await?;
    if options.has("execute") {
        commit(admin, id, &offsets).await?;
    }
    Ok(offsets)
}

pub(crate) async fn commit(
    admin: &mut Admin,
    id: &str,
    offsets: &Offsets,
) -> Result<(), Exception> {
    if offsets.is_empty() {
        return Ok(());
    }
    let results = admin.commit_offsets(id, offsets).await?;
    let Some((first, names)) = first_failure(&results) else {
        return Ok(());
    };
    let message =
        format!("Failed altering consumer group offsets for the following partitions: [{names}]");
    Err(exception(Refusal::new(first.code, message)))
}

/// The partitions that the values of an option select.
pub(crate) async fn selected_partitions(
    admin: &mut Admin,
    options: &Options,
    option: &str,
) -> Result<Vec<Partition>, Failure> {
    let selection = Selection::parse(options.values(option))?;
    let mut partitions = selection.partitions;
    for (_, found) in partitions_of(admin, &selection.whole_topics).await? {
        partitions.extend(found?);
    }
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}

/// The offsets that a scenario gives to partitions. `committed` has the current offsets of the group.
pub(crate) async fn new_offsets(
    admin: &mut Admin,
    id: &str,
    partitions: &[Partition],
    committed: &Offsets,
    scenario: &Scenario,
) -> Result<Offsets, Failure> {
    let with_offset = |offset: i64| partitions.iter().map(move |one| (one.clone(), offset));
    match scenario {
        Scenario::Offset(offset) => {
            Ok(within_log(admin, with_offset(*offset).collect_tree()).await?)
        }
        Scenario::Earliest => Ok(offsets_at(admin, partitions, EARLIEST).await?),
        Scenario::Latest => Ok(offsets_at(admin, partitions, LATEST).await?),
        Scenario::Timestamp(timestamp) => {
            let mut offsets = offsets_at(admin, partitions, *timestamp).await?;
            let none = offsets.iter().filter(|(_, offset)| **offset < 0);
            let none: Vec<Partition> = none.map(|(partition, _)| partition.clone()).collect();
            for (topic, index) in &none {
                print_line(format_args!(
                    "\nWarn: Partition {index} from topic {topic} is empty. Falling back to latest \
                     known offset."
                ));
            }
            offsets.extend(offsets_at(admin, &none, LATEST).await?);
            Ok(offsets)
        }
        Scenario::Shift(count) => {
            let shifted = partitions.iter().map(|partition| {
                let current = committed.get(partition).ok_or_else(|| {
                    let (topic, index) = partition;
                    Failure::Usage(format!(
                        "Cannot shift offset for partition {topic}-{index} since there is no current \
                         committed offset"
                    ))
                })?;
                Ok((partition.clone(), current.saturating_add(*count)))
            });
            let shifted = shifted.collect::<Result<_, Failure>>()?;
            Ok(within_log(admin, shifted).await?)
        }
        Scenario::Current => {
            let (known, unknown): (Vec<Partition>, Vec<Partition>) = partitions
                .iter()
                .cloned()
                .partition(|partition| committed.contains_key(partition));
            let mut offsets = offsets_at(admin, &unknown, LATEST).await?;
            offsets.extend(known.into_iter().map(|partition| {
                let offset = committed[&partition];
                (partition, offset)
            }));
            Ok(offsets)
        }
        Scenario::Plan(plan, release) => {
            let planned = plan.offsets_of(id);
            if planned.is_empty() {
                let ending = if *release < Release::V4_4 { "" } else { "." };
                print_failure(format_args!("No reset plan for group {id} found{ending}"));
            }
            Ok(within_log(admin, planned).await?)
        }
    }
}

/// The offset of each partition at a timestamp, `EARLIEST` or `LATEST`; -1 if no record is that new.
pub(crate) async fn offsets_at(
    admin: &mut Admin,
    partitions: &[Partition],
    timestamp: i64,
) -> Result<Offsets, Exception> {
    let offsets = admin.list_offsets(partitions, timestamp).await;
    let offsets = offsets.map_err(Exception::from).and_then(|offsets| {
        let offsets = offsets.into_iter();
        offsets
            .map(|(partition, offset)| Ok((partition, offset.map_err(exception)?)))
            .collect()
    });
    offsets.map_err(|error: Exception| nested(&error))
}

/// Replaces offsets before the first record or after the end of a partition by these limits.
async fn within_log(admin: &mut Admin, offsets: Offsets) -> Result<Offsets, Exception> {
    let partitions: Vec<Partition> = offsets.keys().cloned().collect();
    let starts = offsets_at(admin, &partitions, EARLIEST).await?;
    let ends = offsets_at(admin, &partitions, LATEST).await?;
    let limited = offsets.into_iter().map(|(partition, offset)| {
        let (start, end) = (starts[&partition], ends[&partition]);
        let (topic, index) = &partition;
        let (limit, comparison) = match offset {
            _ if offset > end => (end, "higher than latest"),
            _ if offset < start => (start, "lower than earliest"),
            _ => return (partition, offset),
        };
        warn!(
            "New offset ({offset}) is {comparison} offset for topic partition {topic}-{index}. Value \
             will be set to {limit}"
        );
        (partition, limit)
    });
    Ok(limited.collect_tree())
}

/// Prints the new offsets in the form that the options select.
pub(crate) fn print_resets(resets: &[(String, Offsets)], options: &Options) {
    if json_output::is_wanted() {
        return json::print_resets(resets, options);
    }
    if options.has("export") {
        print_line(plan::write(resets, options.values("group").count() == 1));
        return;
    }
    print_line("");
    if resets.is_empty() {
        return;
    }
    let header = ["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"].map(str::to_owned);
    let rows = resets.iter().flat_map(|(id, offsets)| {
        offsets.iter().map(move |((topic, index), offset)| {
            let cells = [
                id.clone(),
                topic.clone(),
                index.to_string(),
                offset.to_string(),
            ];
            Vec::from(cells)
        })
    });
    let rows = std::iter::once(header.into()).chain(rows);
    print_table(
        &[Fixed(30), Fixed(30), Fixed(10), Fixed(15)],
        rows.collect(),
    );
}
