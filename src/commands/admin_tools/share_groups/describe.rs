//! `--list` and `--describe`: tables with the groups, or with their offsets, members or states.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::admin::request_error;
use crate::consumer_groups::describe::{assignment_text, cell, coordinator_address};
use crate::consumer_groups::failure::{Failure, print_remark};
use crate::consumer_groups::groups::without_failed;
use crate::consumer_groups::json;
use crate::consumer_groups::list::{groups_of_type, parse_filter, print_groups_of_type};
use crate::json_output;
use barnabas_admin::Admin;
use barnabas_admin::groups::Group;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::output::Width::{self, Fit, Fixed};
use barnabas_tool_support::output::{print_line, print_single_line, print_table};

const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

const TYPE: &str = "Share";

/// The states of all share groups by id.
pub(super) async fn list_groups(admin: &mut Admin) -> Result<BTreeMap<String, String>, Exception> {
    let groups = groups_of_type(admin, TYPE, &[]).await?.into_iter();
    Ok(groups.map(|it| (it.id, it.state)).collect())
}

pub(super) async fn list(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let states = parse_filter(options.value("state"), "state", &STATES)?;
    let groups = groups_of_type(admin, TYPE, &states).await;
    let groups = groups.map_err(|error| {
        if options.has("state") {
            request_error(error)
        } else {
            error
        }
    })?;
    print_groups_of_type(groups, options);
    Ok(())
}

pub(super) async fn describe(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let ids: BTreeSet<String> = if options.has("all-groups") {
        list_groups(admin).await?.into_keys().collect()
    } else {
        options.values("group").map(str::to_owned).collect()
    };
    let mut groups = BTreeMap::new();
    for id in &ids {
        let group = admin.describe_share_group(id).await;
        groups.insert(id, group.map_err(request_error)?);
    }
    if json_output::is_wanted() {
        let mut described = Vec::new();
        for group in groups.values() {
            described.push(json::described(
                group,
                json_fields(admin, group, options).await?,
            ));
        }
        json_output::print_list("groups", described);
        return Ok(());
    }
    let is_verbose = options.has("verbose");
    for (id, group) in groups {
        if !options.has("members") && !options.has("state") {
            print_offsets(admin, id, is_verbose).await?;
            continue;
        }
        if group.members.is_empty() {
            print_remark(format_args!("Share group '{id}' has no active members."));
        }
        if options.has("state") {
            let coordinator = coordinator_address(admin, id, "  ").await?;
            print_state(&group, coordinator, is_verbose);
        } else if !group.members.is_empty() {
            print_members(&group, is_verbose);
        }
    }
    Ok(())
}

/// The JSON fields that `--state`, `--members` or the default `--offsets` adds to a group.
async fn json_fields(
    admin: &mut Admin,
    group: &Group,
    options: &Options,
) -> Result<Value, Exception> {
    if options.has("state") {
        return json::coordinator(admin, &group.id).await;
    }
    if options.has("members") {
        let members = group.members.iter().map(|it| json::member(it, json!({})));
        return Ok(json!({ "members": Value::from_iter(members) }));
    }
    let offsets = without_failed(admin.share_offsets(&group.id).await?).into_iter();
    let offsets = offsets.map(|((topic, index), found)| {
        json!({
            "topic": topic,
            "partition": index,
            "start_offset": found.start,
            "leader_epoch": found.leader_epoch,
            "lag": found.lag,
        })
    });
    Ok(json!({ "offsets": Value::from_iter(offsets) }))
}

/// Prints an empty line and a table. The columns with epochs are shown only if `is_verbose`.
pub(super) fn print_columns<const N: usize>(
    columns: [(&str, Width); N],
    rows: impl IntoIterator<Item = [String; N]>,
    is_verbose: bool,
) {
    let shown = (0..N).filter(|at| is_verbose || !columns[*at].0.ends_with("EPOCH"));
    let shown: Vec<usize> = shown.collect();
    let header = columns.map(|(title, _)| title.to_owned());
    let rows = std::iter::once(header).chain(rows);
    let rows = rows.map(|row| shown.iter().map(|at| row[*at].clone()).collect());
    let widths: Vec<_> = shown.iter().map(|at| columns[*at].1).collect();
    print_line("");
    print_table(&widths, rows.collect());
}

async fn print_offsets(admin: &mut Admin, id: &str, is_verbose: bool) -> Result<(), Exception> {
    let offsets = without_failed(admin.share_offsets(id).await?);
    if offsets.is_empty() {
        print_line("");
        print_single_line(format_args!(
            "Share group '{id}' has no offset information."
        ));
        return Ok(());
    }
    let columns = [
        ("GROUP", Fit(15)),
        ("TOPIC", Fit(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(13)),
        ("START-OFFSET", Fixed(13)),
        ("LAG", Fixed(0)),
    ];
    let rows = offsets.into_iter().map(|((topic, index), found)| {
        let index = index.to_string();
        [
            id.to_owned(),
            topic,
            index,
            cell(found.leader_epoch),
            cell(found.start),
            cell(found.lag),
        ]
    });
    print_columns(columns, rows, is_verbose);
    Ok(())
}

fn print_state(group: &Group, coordinator: String, is_verbose: bool) {
    let columns = [
        ("GROUP", Fit(15)),
        ("COORDINATOR (ID)", Fit(25)),
        ("STATE", Fixed(15)),
        ("GROUP-EPOCH", Fixed(12)),
        ("ASSIGNMENT-EPOCH", Fixed(17)),
        ("#MEMBERS", Fixed(0)),
    ];
    let row = [
        group.id.clone(),
        coordinator,
        group.state.clone(),
        cell(group.epochs.map(|it| it.group)),
        cell(group.epochs.map(|it| it.target_assignment)),
        group.members.len().to_string(),
    ];
    print_columns(columns, [row], is_verbose);
}

fn print_members(group: &Group, is_verbose: bool) {
    let columns = [
        ("GROUP", Fit(15)),
        ("CONSUMER-ID", Fit(15)),
        ("HOST", Fit(15)),
        ("CLIENT-ID", Fit(15)),
        ("#PARTITIONS", Fixed(12)),
        ("MEMBER-EPOCH", Fixed(13)),
        ("ASSIGNMENT", Fixed(0)),
    ];
    let rows = group.members.iter().map(|member| {
        let assigned = &member.assignment;
        [
            group.id.clone(),
            member.id.clone(),
            member.host.clone(),
            member.client_id.clone(),
            assigned.len().to_string(),
            cell(member.epoch),
            if assigned.is_empty() {
                String::new()
            } else {
                assignment_text(assigned)
            },
        ]
    });
    print_columns(columns, BTreeSet::from_iter(rows), is_verbose);
}
