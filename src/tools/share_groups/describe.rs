//! `--list` and `--describe`: tables with the groups, or with their offsets, members or states.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::share_group_describe_response::DescribedGroup;

use super::requests::{describe_group, list_groups, start_offsets};
use crate::consumer_groups::describe::{assignment_text, cell, coordinator_address};
use crate::consumer_groups::failure::Failure;
use crate::consumer_groups::list::parse_filter;
use crate::consumer_groups::requests::sorted;
use barnabas_base::order::CollectTree;
use barnabas_client::Cluster;
use barnabas_command::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_command::options::Options;
use barnabas_command::output::Width::{self, Fit, Fixed};
use barnabas_command::output::{print_error, print_line, print_table};

const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

pub(super) async fn list(cluster: &mut Cluster, options: &Options) -> Result<(), Failure> {
    if !options.has("state") {
        for id in list_groups(cluster, &[]).await?.keys() {
            print_line(id);
        }
        return Ok(());
    }
    let states = parse_filter(options.value("state"), "state", &STATES)?;
    let groups = list_groups(cluster, &states).await;
    let groups = groups.map_err(|error| error.wrap(EXECUTION_EXCEPTION))?;
    let mut rows = vec![vec!["GROUP".to_owned(), "STATE".to_owned()]];
    rows.extend(groups.into_iter().map(|(id, state)| vec![id, state]));
    print_table(&[Fit(15), Fixed(0)], rows);
    Ok(())
}

pub(super) async fn describe(cluster: &mut Cluster, options: &Options) -> Result<(), Failure> {
    let ids: BTreeSet<String> = match options.has("all-groups") {
        true => list_groups(cluster, &[]).await?.into_keys().collect_tree(),
        false => options.values("group").map(str::to_owned).collect_tree(),
    };
    let mut groups = BTreeMap::new();
    for id in &ids {
        let group = describe_group(cluster, id).await;
        groups.insert(id, group.map_err(|error| error.wrap(EXECUTION_EXCEPTION))?);
    }
    let is_verbose = options.has("verbose");
    for (id, group) in groups {
        if !options.has("members") && !options.has("state") {
            print_offsets(cluster, id, is_verbose).await?;
            continue;
        }
        if group.members.is_empty() {
            print_error(format_args!("\nShare group '{id}' has no active members."));
        }
        if options.has("state") {
            let coordinator = coordinator_address(cluster, id).await?;
            print_state(&group, coordinator, is_verbose);
        } else if !group.members.is_empty() {
            print_members(&group, is_verbose);
        }
    }
    Ok(())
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

async fn print_offsets(cluster: &mut Cluster, id: &str, is_verbose: bool) -> Result<(), Exception> {
    let offsets = start_offsets(cluster, id).await?;
    if offsets.is_empty() {
        print_line(format_args!(
            "\nShare group '{id}' has no offset information."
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
        let known = |value: i64| cell((value >= 0 && found.start_offset >= 0).then_some(value));
        let [epoch, start, lag] = [found.leader_epoch.into(), found.start_offset, found.lag];
        let index = index.to_string();
        [
            id.to_owned(),
            topic,
            index,
            known(epoch),
            known(start),
            known(lag),
        ]
    });
    print_columns(columns, rows, is_verbose);
    Ok(())
}

fn print_state(group: &DescribedGroup, coordinator: String, is_verbose: bool) {
    let columns = [
        ("GROUP", Fit(15)),
        ("COORDINATOR (ID)", Fit(25)),
        ("STATE", Fixed(15)),
        ("GROUP-EPOCH", Fixed(12)),
        ("ASSIGNMENT-EPOCH", Fixed(17)),
        ("#MEMBERS", Fixed(0)),
    ];
    let row = [
        group.group_id.to_string(),
        coordinator,
        group.group_state.to_string(),
        group.group_epoch.to_string(),
        group.assignment_epoch.to_string(),
        group.members.len().to_string(),
    ];
    print_columns(columns, [row], is_verbose);
}

fn print_members(group: &DescribedGroup, is_verbose: bool) {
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
        let topics = member.assignment.topic_partitions.iter();
        let assigned = sorted(topics.map(|it| (it.topic_name.to_string(), it.partitions.clone())));
        [
            group.group_id.to_string(),
            member.member_id.to_string(),
            member.client_host.to_string(),
            member.client_id.to_string(),
            assigned.len().to_string(),
            member.member_epoch.to_string(),
            match assigned.is_empty() {
                true => String::new(),
                false => assignment_text(&assigned),
            },
        ]
    });
    print_columns(columns, BTreeSet::from_iter(rows), is_verbose);
}
