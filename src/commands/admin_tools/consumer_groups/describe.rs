//! `--describe`: tables with the offsets, the members or the state of groups.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::failure::{Failure, nested, print_failure, print_remark};
use super::groups::{describe_group, without_failed};
use super::json;
use super::list::selected_groups;
use super::reset::offsets_at;
use crate::json_output::{self, merged};
use barnabas_admin::groups::{Group, Member};
use barnabas_admin::{Admin, Partition};
use barnabas_client::{LATEST, NextOffset};
use barnabas_tool_support::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::output::Width::{Fit, Fixed};
use barnabas_tool_support::output::{print_line, print_table};

/// What stands in a cell without a value.
pub(super) const MISSING: &str = "-";

pub(super) async fn describe(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let is_verbose = options.has("verbose");
    let mut groups = Vec::new();
    for id in selected_groups(admin, options).await? {
        let group = describe_group(admin, &id).await;
        groups.push(group.map_err(|error| error.wrap(EXECUTION_EXCEPTION))?);
    }
    if json_output::is_wanted() {
        let mut described = Vec::new();
        for group in &groups {
            if group.state == "Dead" {
                announce_state(group)?;
            } else {
                described.push(json::described(
                    group,
                    json_fields(admin, group, options).await?,
                ));
            }
        }
        json_output::print_list("groups", described);
    } else if options.has("members") {
        for group in &groups {
            print_members(group, is_verbose)?;
        }
    } else if options.has("state") {
        for group in &groups {
            let address = coordinator_address(admin, &group.id, "  ").await?;
            print_state(group, address, is_verbose)?;
        }
    } else {
        let mut tables = Vec::new();
        for group in &groups {
            tables.push(offset_rows(admin, group).await?);
        }
        for (group, rows) in groups.iter().zip(tables) {
            print_offsets(group, &rows, is_verbose)?;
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
        let members = group.members.iter().map(|member| {
            // A classic group has no epochs and no target assignment.
            let target = group
                .epochs
                .map(|_| json_output::partitions(&member.target_assignment));
            json::member(
                member,
                json!({ "target_assignment": target, "upgraded": member.is_upgraded }),
            )
        });
        return Ok(json!({ "members": Value::from_iter(members) }));
    }
    let mut rows = offset_rows(admin, group).await?;
    rows.sort_by(|a, b| a.partition.cmp(&b.partition));
    let rows = rows.iter().map(|row| {
        let reader = json!({
            "member_id": row.reader.map(|it| &it.id),
            "host": row.reader.map(|it| &it.host),
            "client_id": row.reader.map(|it| &it.client_id),
        });
        merged(row.to_json(), reader)
    });
    Ok(json!({ "offsets": Value::from_iter(rows) }))
}

/// Prints a message if the group is dead, empty or rebalancing. Returns whether the group exists.
fn announce_state(group: &Group) -> Result<bool, Exception> {
    let id = &group.id;
    match group.state.as_str() {
        "Dead" => print_failure(format_args!("Consumer group '{id}' does not exist.")),
        "Empty" => print_remark(format_args!("Consumer group '{id}' has no active members.")),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            print_remark(format_args!(
                "Warning: Consumer group '{id}' is rebalancing."
            ));
        }
        "Stable" => {}
        state => {
            let message = format!("Expected a valid consumer group state, but found '{state}'.");
            let class = "org.apache.kafka.common.KafkaException";
            return Err(Exception::new(class, message));
        }
    }
    Ok(group.state != "Dead")
}

/// A cell with a value, or with a dash.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// The position of a group in a partition.
pub(crate) struct OffsetRow<'a> {
    pub(crate) partition: Partition,
    pub(crate) committed: Option<NextOffset>,
    pub(crate) end: Option<i64>,
    pub(crate) lag: Option<i64>,
    /// The member to which the partition is assigned.
    pub(crate) reader: Option<&'a Member>,
}

impl OffsetRow<'_> {
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "topic": self.partition.0,
            "partition": self.partition.1,
            "current_offset": self.committed.map(|it| it.offset),
            "leader_epoch": self.committed.and_then(|it| it.leader_epoch),
            "log_end_offset": self.end,
            "lag": self.lag,
        })
    }

    fn cells(&self, group: &Group) -> Vec<String> {
        vec![
            group.id.clone(),
            self.partition.0.clone(),
            self.partition.1.to_string(),
            cell(self.committed.and_then(|it| it.leader_epoch)),
            cell(self.committed.map(|it| it.offset)),
            cell(self.end),
            cell(self.lag),
            cell(self.reader.map(|it| &it.id)),
            cell(self.reader.map(|it| &it.host)),
            cell(self.reader.map(|it| &it.client_id)),
        ]
    }
}

/// Returns a row for each assigned partition, starting with the member that has the most, and then
/// a row for each unassigned partition with a committed offset.
async fn offset_rows<'a>(
    admin: &mut Admin,
    group: &'a Group,
) -> Result<Vec<OffsetRow<'a>>, Exception> {
    let committed = admin.committed_offsets(&group.id).await;
    let mut committed = without_failed(committed.map_err(|error| nested(&error.into()))?);
    let assigned = group.members.iter().flat_map(|member| &member.assignment);
    let mut partitions: Vec<Partition> = assigned.chain(committed.keys()).cloned().collect();
    partitions.sort();
    partitions.dedup();
    let ends = offsets_at(admin, &partitions, LATEST).await?;
    let mut members: Vec<&Member> = group.members.iter().collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let mut rows = Vec::new();
    for member in members {
        for partition in &member.assignment {
            let offset = committed.remove(partition);
            rows.push(offset_row(partition.clone(), offset, Some(member), &ends));
        }
    }
    for (partition, offset) in committed {
        rows.push(offset_row(partition, Some(offset), None, &ends));
    }
    Ok(rows)
}

fn offset_row<'a>(
    partition: Partition,
    committed: Option<NextOffset>,
    reader: Option<&'a Member>,
    ends: &BTreeMap<Partition, i64>,
) -> OffsetRow<'a> {
    let end = ends.get(&partition).copied();
    let lag = committed.zip(end).map(|(it, end)| end - it.offset);
    OffsetRow {
        partition,
        committed,
        end,
        lag,
        reader,
    }
}

fn print_offsets(group: &Group, rows: &[OffsetRow<'_>], is_verbose: bool) -> Result<(), Exception> {
    if !announce_state(group)? || rows.is_empty() {
        return Ok(());
    }
    let mut rows = Vec::from_iter(rows.iter().map(|row| row.cells(group)));
    let header = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    rows.insert(0, header.map(str::to_owned).into());
    let mut columns = vec![
        Fit(15),
        Fit(15),
        Fixed(10),
        Fixed(15),
        Fixed(15),
        Fixed(15),
        Fixed(15),
        Fit(15),
        Fit(15),
        Fixed(0),
    ];
    if !is_verbose {
        // Column 3 is LEADER-EPOCH.
        columns.remove(3);
        rows.iter_mut().for_each(|row| drop(row.remove(3)));
    }
    print_line("");
    print_table(&columns, rows);
    Ok(())
}

fn print_members(group: &Group, is_verbose: bool) -> Result<(), Exception> {
    announce_state(group)?;
    let has_instance_id = group.members.iter().any(|one| !one.instance_id.is_empty());
    let has = |is_upgraded| {
        let mut members = group.members.iter();
        members.any(|member| member.is_upgraded == Some(is_upgraded))
    };
    // The group has members of both the classic and the consumer protocol.
    let is_migrating = has(false) && has(true);
    // The names and widths of the columns, and whether they are shown.
    let columns = [
        ("GROUP", Fit(15), true),
        ("CONSUMER-ID", Fit(15), true),
        ("GROUP-INSTANCE-ID", Fit(17), has_instance_id),
        ("HOST", Fit(15), true),
        ("CLIENT-ID", Fit(15), true),
        ("#PARTITIONS", Fixed(15), true),
        ("CURRENT-EPOCH", Fixed(15), is_verbose),
        ("CURRENT-ASSIGNMENT", Fit(20), is_verbose),
        ("TARGET-EPOCH", Fixed(15), is_verbose),
        ("TARGET-ASSIGNMENT", Fit(20), is_verbose),
        ("UPGRADED", Fixed(0), is_verbose && is_migrating),
        // Kafka's tool ends the short form with a space.
        ("", Fixed(0), !is_verbose),
    ];
    let shown = |cells: [String; 12]| -> Vec<String> {
        let cells = cells.into_iter().zip(columns);
        let shown = cells.filter(|(_, (_, _, is_shown))| *is_shown);
        shown.map(|(cell, _)| cell).collect()
    };
    let target_epoch = group.epochs.map(|it| it.target_assignment);
    let mut rows = vec![shown(columns.map(|(name, _, _)| name.to_owned()))];
    for member in &group.members {
        rows.push(shown([
            group.id.clone(),
            member.id.clone(),
            member.instance_id.clone(),
            member.host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
            cell(member.epoch),
            assignment_text(&member.assignment),
            cell(target_epoch),
            assignment_text(&member.target_assignment),
            cell(member.is_upgraded),
            String::new(),
        ]));
    }
    let widths = columns.iter().filter(|(_, _, is_shown)| *is_shown);
    let widths: Vec<_> = widths.map(|(_, width, _)| *width).collect();
    print_line("");
    print_table(&widths, rows);
    Ok(())
}

/// Writes sorted partitions as `a:0,1;b:0`.
pub(crate) fn assignment_text(partitions: &[Partition]) -> String {
    let topics = partitions.chunk_by(|(one, _), (next, _)| one == next);
    let topics = topics.map(|partitions| {
        let indexes = partitions.iter().map(|(_, index)| index.to_string());
        let indexes: Vec<String> = indexes.collect();
        format!("{}:{}", partitions[0].0, indexes.join(","))
    });
    if partitions.is_empty() {
        MISSING.to_owned()
    } else {
        topics.collect::<Vec<_>>().join(";")
    }
}

/// The address and the id of the broker that coordinates a group, with `gap` between them.
pub(crate) async fn coordinator_address(
    admin: &mut Admin,
    id: &str,
    gap: &str,
) -> Result<String, Exception> {
    let node_id = admin.group_coordinator(id).await?;
    let broker = admin.nodes().into_iter().find(|node| node.id == node_id);
    let address = broker.map(|broker| format!("{}:{}", broker.host, broker.port));
    Ok(format!("{}{gap}({node_id})", address.unwrap_or_default()))
}

fn print_state(group: &Group, coordinator: String, is_verbose: bool) -> Result<(), Exception> {
    if !announce_state(group)? {
        return Ok(());
    }
    let assignor = Some(&group.assignor).filter(|name| !name.is_empty());
    let columns = [
        ("GROUP", Fit(15), group.id.clone()),
        ("COORDINATOR (ID)", Fit(25), coordinator),
        ("ASSIGNMENT-STRATEGY", Fixed(20), cell(assignor)),
        ("STATE", Fixed(20), group.state.clone()),
        (
            "GROUP-EPOCH",
            Fixed(15),
            cell(group.epochs.map(|it| it.group)),
        ),
        (
            "TARGET-ASSIGNMENT-EPOCH",
            Fixed(25),
            cell(group.epochs.map(|it| it.target_assignment)),
        ),
        ("#MEMBERS", Fixed(0), group.members.len().to_string()),
    ];
    let shown = columns
        .into_iter()
        .filter(|(name, _, _)| is_verbose || !name.ends_with("EPOCH"));
    let mut header = Vec::new();
    let mut widths = Vec::new();
    let mut row = Vec::new();
    for (name, width, cell) in shown {
        header.push(name.to_owned());
        widths.push(width);
        row.push(cell);
    }
    print_line("");
    print_table(&widths, vec![header, row]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_lists_the_partitions_of_each_topic() {
        let partition = |topic: &str, index| (topic.to_owned(), index);
        let partitions = [partition("a", 0), partition("a", 2), partition("b", 1)];
        assert_eq!(assignment_text(&partitions), "a:0,2;b:1");
        assert_eq!(assignment_text(&[]), "-");
    }
}
