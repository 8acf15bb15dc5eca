//! A plan as text: each broker before and after, the partitions, and the sums.

use std::collections::{BTreeMap, BTreeSet};

use barnabas_admin::planner::model::{Change, Layout, id_list};
use barnabas_base::text::printable;
use barnabas_base::units::{counted, number, short_bytes, time};
use barnabas_tool_support::columns::{Align, aligned};

/// The number of partitions that are listed.
const ROWS_MAX: usize = 20;

/// How quickly a plan is carried out.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The bytes a second of each broker, in each direction.
    pub(super) throttle: f64,
    pub(super) batch: usize,
}

/// The replicas, leaderships and bytes that one broker holds.
#[derive(Clone, Copy, Default)]
struct Share {
    replicas: f64,
    leaders: f64,
    bytes: f64,
}

/// A broker's share before and after the plan, and the bytes that the plan copies from and to it.
#[derive(Clone, Copy, Default)]
struct BrokerRow {
    before: Share,
    after: Share,
    sends: f64,
    receives: f64,
}

pub(super) fn format(layout: &Layout, plan: &[Change], pace: Pace) -> String {
    let brokers = broker_rows(layout, plan);
    let mut lines = broker_table(layout, &brokers);
    lines.push(String::new());
    if plan.is_empty() {
        lines.push("The plan is empty: no replica and no leader has to move.".to_owned());
    } else {
        lines.extend(partition_table(layout, plan));
        lines.push(String::new());
        lines.extend(summary(layout, plan, &brokers, pace));
    }
    lines.extend(warnings(layout, plan));
    lines.join("\n") + "\n"
}

/// Sums up the effect of the plan on each broker. `plan` must be ordered by partition.
fn broker_rows(layout: &Layout, plan: &[Change]) -> BTreeMap<i32, BrokerRow> {
    let mut rows: BTreeMap<i32, BrokerRow> = layout
        .brokers
        .keys()
        .map(|id| (*id, BrokerRow::default()))
        .collect();
    let mut changes = plan.iter().peekable();
    for (at, partition) in layout.partitions.iter().enumerate() {
        let change = changes.next_if(|it| it.partition == at);
        let bytes = partition.bytes as f64;
        let count = |share: &mut Share| {
            share.replicas += 1.0;
            share.bytes += bytes;
        };
        // A running reassignment that is no part of the plan counts as finished.
        let (before, after) = match change {
            Some(change) => (partition.holders().collect(), &change.replicas),
            None => (partition.replicas.clone(), &partition.replicas),
        };
        for id in after {
            let row = rows.entry(*id).or_default();
            count(&mut row.after);
            if !before.contains(id) {
                row.receives += bytes;
                rows.entry(partition.leader).or_default().sends += bytes;
            }
        }
        for id in before {
            count(&mut rows.entry(id).or_default().before);
        }
        let leader = change.map_or(partition.leader, |it| it.replicas[0]);
        rows.entry(partition.leader).or_default().before.leaders += 1.0;
        rows.entry(leader).or_default().after.leaders += 1.0;
    }
    rows
}

fn broker_table(layout: &Layout, brokers: &BTreeMap<i32, BrokerRow>) -> Vec<String> {
    let rack = |id| layout.brokers.get(id).and_then(|it| it.rack.as_deref());
    let has_racks = brokers.keys().any(|id| rack(id).is_some());
    let heading = [
        "BROKER",
        if has_racks { "RACK" } else { "" },
        "REPLICAS",
        "LEADERS",
        "BYTES",
        "SENDS",
        "RECEIVES",
    ];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    for (
        id,
        BrokerRow {
            before,
            after,
            sends,
            receives,
        },
    ) in brokers
    {
        let state = if layout.is_up(*id) { "" } else { " (down)" };
        rows.push(vec![
            format!("{id}{state}"),
            printable(rack(id).unwrap_or_default()),
            transition(number(before.replicas), &number(after.replicas)),
            transition(number(before.leaders), &number(after.leaders)),
            transition(short_bytes(before.bytes), &short_bytes(after.bytes)),
            short_bytes(*sends),
            short_bytes(*receives),
        ]);
    }
    let mut aligns = [Align::Right; 7];
    aligns[..2].fill(Align::Left);
    aligned(&aligns, &rows)
}

/// The partitions with the most bytes to copy.
fn partition_table(layout: &Layout, plan: &[Change]) -> Vec<String> {
    let copied = |change: &Change| {
        let partition = &layout.partitions[change.partition];
        partition.receivers(&change.replicas).count() as f64 * partition.bytes as f64
    };
    let mut changes: Vec<(f64, &Change)> = plan.iter().map(|it| (copied(it), it)).collect();
    changes.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut rows = vec![
        ["PARTITION", "REPLICAS", "LEADER", "COPIES", ""]
            .map(str::to_owned)
            .to_vec(),
    ];
    for (bytes, change) in changes.iter().take(ROWS_MAX) {
        let partition = &layout.partitions[change.partition];
        rows.push(vec![
            layout.name(partition),
            transition(
                id_list(partition.holders()),
                &id_list(change.replicas.iter().copied()),
            ),
            transition(
                partition.leader.to_string(),
                &change.replicas[0].to_string(),
            ),
            short_bytes(*bytes),
            if partition.is_moving() { "running" } else { "" }.to_owned(),
        ]);
    }
    let mut lines = aligned(
        &[
            Align::Left,
            Align::Left,
            Align::Left,
            Align::Right,
            Align::Left,
        ],
        &rows,
    );
    if plan.len() > ROWS_MAX {
        let more = number((plan.len() - ROWS_MAX) as f64);
        lines.push(format!(
            "and {more} more; --json lists all changes of replicas"
        ));
    }
    lines
}

fn summary(
    layout: &Layout,
    plan: &[Change],
    brokers: &BTreeMap<i32, BrokerRow>,
    pace: Pace,
) -> Vec<String> {
    let mut copies = 0;
    let mut removals = 0;
    let mut elections = 0;
    for change in plan {
        let partition = &layout.partitions[change.partition];
        copies += partition.receivers(&change.replicas).count();
        removals += partition
            .holders()
            .filter(|id| !change.replicas.contains(id))
            .count();
        elections += usize::from(change.replicas[0] != partition.leader);
    }
    let bytes: f64 = brokers.values().map(|it| it.receives).sum();
    let mut lines = vec![format!(
        "The plan changes {}: it copies {} ({}), removes {} and elects {}.",
        counted(plan.len(), "partition"),
        counted(copies, "replica"),
        short_bytes(bytes),
        number(removals as f64),
        counted(elections, "leader")
    )];
    if bytes > 0.0 {
        // The throttle limits each broker, and each partition of a batch has one sender.
        let busiest = brokers.values().map(|it| it.sends.max(it.receives));
        let limiting = busiest.fold(bytes / pace.batch as f64, f64::max);
        lines.push(format!(
            "Expected time: {} at {}/s for each broker, and longer while producers write.",
            time((limiting / pace.throttle).ceil()),
            short_bytes(pace.throttle)
        ));
    }
    lines
}

/// What the operator should know before carrying a plan out.
pub(super) fn warnings(layout: &Layout, plan: &[Change]) -> Vec<String> {
    // Brokers cap `min.insync.replicas` at the number of replicas, including those being added. So
    // a partition below that option fails writes while a new replica is catching up.
    let short = plan.iter().filter_map(|change| {
        let partition = &layout.partitions[change.partition];
        let is_short =
            partition.holders().count() < layout.topics[partition.topic].min_insync_replicas;
        (is_short && partition.receivers(&change.replicas).next().is_some())
            .then_some(partition.topic)
    });
    let warning = |topic: usize| {
        format!(
            "warning: the topic {} has fewer replicas than min.insync.replicas; writes with \
             acks=all fail while a partition is copied, unless that option is lowered first",
            printable(&layout.topics[topic].name)
        )
    };
    let topics: BTreeSet<usize> = short.collect();
    topics.into_iter().take(ROWS_MAX).map(warning).collect()
}

/// Formats `before -> after`, or the value alone if it does not change.
fn transition(before: String, after: &str) -> String {
    if before == after {
        before
    } else {
        format!("{before} -> {after}")
    }
}
