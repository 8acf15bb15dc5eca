//! `--describe`: tables with the offsets, the members or the state of groups.

use std::collections::BTreeSet;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::selection::selected_groups;
use super::topology;
use crate::admin::request_error;
use crate::consumer_groups::describe::{OffsetRow, cell, coordinator_address};
use crate::consumer_groups::failure::{Failure, nested, print_as_error, print_failure};
use crate::consumer_groups::groups::without_failed;
use crate::consumer_groups::json;
use crate::consumer_groups::reset::offsets_at;
use crate::json_output;
use crate::lists::join;
use barnabas_admin::Admin;
use barnabas_admin::groups::Group;
use barnabas_admin::streams_groups::{StreamsGroup, Tasks};
use barnabas_client::{EARLIEST, LATEST};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::output::Width::{self, Fit, Fixed};
use barnabas_tool_support::output::{print_line, print_table};

pub(super) async fn describe(admin: &mut Admin, options: &Options) -> Result<ExitCode, Failure> {
    let is_verbose = options.has("verbose");
    let has_topology = options.has("topology");
    let mut described = Vec::new();
    let mut exit_code = ExitCode::SUCCESS;
    for id in selected_groups(admin, options).await? {
        let streams = admin.describe_streams_group(&id, has_topology).await;
        let streams = &streams.map_err(request_error)?;
        let processors = has_topology.then(|| topology::processors(streams));
        if matches!(processors, Some(None)) {
            exit_code = ExitCode::FAILURE;
        }
        if json_output::is_wanted() {
            let fields = match processors {
                Some(graph) => json!({ "topology": graph.map(topology::to_json) }),
                None => json_fields(admin, streams, options).await?,
            };
            described.push(json::described(&streams.group, fields));
        } else if let Some(graph) = processors {
            if let Some(graph) = graph {
                print_line(topology::to_text(graph));
            }
        } else if options.has("state") {
            let coordinator = coordinator_address(admin, &id, " ").await?;
            print_state(&streams.group, coordinator, is_verbose);
        } else if streams.group.members.is_empty() {
            // Kafka's tool prints nothing for such a group.
        } else if options.has("members") {
            print_members(streams, is_verbose);
        } else {
            print_offsets(&id, &offset_rows(admin, streams).await?, is_verbose);
        }
    }
    if json_output::is_wanted() {
        json_output::print_list("groups", described);
    }
    Ok(exit_code)
}

/// The JSON fields that `--state`, `--members` or the default `--offsets` adds to a group.
async fn json_fields(
    admin: &mut Admin,
    streams: &StreamsGroup,
    options: &Options,
) -> Result<Value, Exception> {
    if options.has("state") {
        return json::coordinator(admin, &streams.group.id).await;
    }
    if !options.has("members") {
        let rows = offset_rows(admin, streams).await?;
        return Ok(json!({ "offsets": Value::from_iter(rows.iter().map(OffsetRow::to_json)) }));
    }
    let members = streams.group.members.iter().zip(&streams.threads);
    let members = members.map(|(member, thread)| {
        let fields = json!({
            "process_id": thread.process_id,
            "protocol": protocol(thread.is_classic),
            "tasks": tasks_json(&thread.tasks),
            "target_tasks": tasks_json(&thread.target_tasks),
        });
        json::member(member, fields)
    });
    Ok(json!({ "topology_epoch": streams.topology_epoch, "members": Value::from_iter(members) }))
}

fn protocol(is_classic: bool) -> &'static str {
    if is_classic { "classic" } else { "streams" }
}

fn tasks_json(tasks: &Tasks) -> Value {
    let list = |tasks: &[(String, Vec<i32>)]| {
        let tasks = tasks.iter();
        Value::from_iter(tasks.map(|(id, it)| json!({ "subtopology": id, "partitions": it })))
    };
    json!({
        "active": list(&tasks.active),
        "standby": list(&tasks.standby),
        "warmup": list(&tasks.warmup),
    })
}

/// A row for each partition of the active tasks. With `--json`, other input partitions with a
/// committed offset are included too, to show the lag of an application that has stopped.
async fn offset_rows(
    admin: &mut Admin,
    streams: &StreamsGroup,
) -> Result<Vec<OffsetRow<'static>>, Exception> {
    let committed = admin.committed_offsets(&streams.group.id).await;
    let mut results = committed.map_err(|error| nested(&error.into()))?;
    results.retain(|(topic, _), _| streams.reads(topic));
    let members = streams.group.members.iter();
    let mut partitions: BTreeSet<_> = members.flat_map(|it| it.assignment.clone()).collect();
    if json_output::is_wanted() {
        partitions.extend(results.keys().cloned());
    }
    let committed = without_failed(results.clone());
    let partitions = Vec::from_iter(partitions);
    let starts = offsets_at(admin, &partitions, EARLIEST).await?;
    let ends = offsets_at(admin, &partitions, LATEST).await?;
    let rows = partitions.into_iter().map(|partition| {
        let end = ends[&partition];
        // Without a committed offset, the lag counts from the start of the log.
        let next = match results.get(&partition) {
            Some(result) => result.as_ref().ok().map(|it| it.offset),
            None => Some(starts[&partition]),
        };
        OffsetRow {
            committed: committed.get(&partition).copied(),
            end: Some(end),
            lag: next.map(|next| end - next),
            reader: None,
            partition,
        }
    });
    Ok(rows.collect())
}

struct Column {
    title: &'static str,
    width: Width,
    is_shown: bool,
}

impl Column {
    fn new(title: &'static str, width: Width) -> Self {
        Self {
            title,
            width,
            is_shown: true,
        }
    }

    fn only_if(self, is_shown: bool) -> Self {
        Self { is_shown, ..self }
    }
}

/// Prints a table of the columns that are shown. Each row has a cell for the others too.
fn print_columns<const N: usize>(
    columns: [Column; N],
    rows: impl IntoIterator<Item = [String; N]>,
) {
    let shown = Vec::from_iter((0..N).filter(|at| columns[*at].is_shown));
    let rows = std::iter::once(columns.each_ref().map(|it| it.title.to_owned())).chain(rows);
    let rows = rows.map(|row| shown.iter().map(|at| row[*at].clone()).collect());
    let widths = Vec::from_iter(shown.iter().map(|at| columns[*at].width));
    print_table(&widths, rows.collect());
}

fn print_offsets(id: &str, rows: &[OffsetRow<'_>], is_verbose: bool) {
    let columns = [
        Column::new("GROUP", Fit(15)),
        Column::new("TOPIC", Fit(15)),
        Column::new("PARTITION", Fixed(10)),
        Column::new("CURRENT-OFFSET", Fixed(15)).only_if(is_verbose),
        Column::new("LEADER-EPOCH", Fixed(15)).only_if(is_verbose),
        Column::new("LOG-END-OFFSET", Fixed(15)).only_if(is_verbose),
        Column::new("OFFSET-LAG", Fixed(if is_verbose { 15 } else { 0 })),
    ];
    let rows = rows.iter().map(|row| {
        [
            id.to_owned(),
            row.partition.0.clone(),
            row.partition.1.to_string(),
            cell(row.committed.map(|it| it.offset)),
            cell(row.committed.and_then(|it| it.leader_epoch)),
            cell(row.end),
            cell(row.lag),
        ]
    });
    print_columns(columns, rows);
}

fn print_members(streams: &StreamsGroup, is_verbose: bool) {
    let group = &streams.group;
    let columns = [
        Column::new("GROUP", Fit(15)),
        Column::new("TARGET-ASSIGNMENT-EPOCH", Fixed(25)).only_if(is_verbose),
        // Kafka's tool pads this column to 15 without a separator. Here the separator is the 15th.
        Column::new("TOPOLOGY-EPOCH", Fixed(14)).only_if(is_verbose),
        Column::new("MEMBER", Fit(15)),
        Column::new("MEMBER-PROTOCOL", Fixed(15)).only_if(is_verbose),
        Column::new("MEMBER-EPOCH", Fixed(15)).only_if(is_verbose),
        Column::new("PROCESS", Fit(15)),
        Column::new("CLIENT-ID", Fit(15)),
        Column::new("ASSIGNMENTS", Fixed(0)),
    ];
    let rows = group
        .members
        .iter()
        .zip(&streams.threads)
        .map(|(member, thread)| {
            let mut tasks = tasks_text(&thread.tasks, "");
            if is_verbose {
                tasks += &tasks_text(&thread.target_tasks, "TARGET-");
            }
            [
                group.id.clone(),
                cell(group.epochs.map(|it| it.target_assignment)),
                cell(streams.topology_epoch),
                member.id.clone(),
                protocol(thread.is_classic).to_owned(),
                cell(member.epoch),
                thread.process_id.clone(),
                member.client_id.clone(),
                tasks,
            ]
        });
    print_columns(columns, rows);
}

/// Writes tasks as `ACTIVE: 0:[1,3]; 1:[1]; STANDBY: 1:[0]; `.
fn tasks_text(tasks: &Tasks, prefix: &str) -> String {
    let roles = [
        ("ACTIVE", &tasks.active),
        ("STANDBY", &tasks.standby),
        ("WARMUP", &tasks.warmup),
    ];
    let roles = roles.into_iter().filter(|(_, tasks)| !tasks.is_empty());
    let roles = roles.map(|(role, tasks)| {
        let tasks = tasks
            .iter()
            .map(|(id, it)| format!("{id}:[{}]; ", join(it, ",")));
        format!("{prefix}{role}: {}", join(tasks, ""))
    });
    join(roles, "")
}

fn print_state(group: &Group, coordinator: String, is_verbose: bool) {
    let id = &group.id;
    match group.state.as_str() {
        "Dead" => print_failure(format_args!("Streams group '{id}' does not exist.")),
        // The state was asked for, so this is no failure.
        "Empty" => print_as_error(format_args!("Streams group '{id}' has no active members.")),
        _ => {}
    }
    let columns = [
        Column::new("GROUP", Fit(15)),
        Column::new("COORDINATOR (ID)", Fit(25)),
        Column::new("ASSIGNOR", Fit(15)),
        Column::new("STATE", Fixed(25)),
        Column::new("GROUP-EPOCH", Fixed(15)).only_if(is_verbose),
        Column::new("TARGET-ASSIGNMENT-EPOCH", Fixed(25)).only_if(is_verbose),
        Column::new("#MEMBERS", Fixed(0)),
    ];
    let row = [
        id.clone(),
        coordinator,
        group.assignor.clone(),
        group.state.clone(),
        cell(group.epochs.map(|it| it.group)),
        cell(group.epochs.map(|it| it.target_assignment)),
        group.members.len().to_string(),
    ];
    print_columns(columns, [row]);
}
