//! Refuses goals and plans that cannot be carried out, or that would do harm.

use std::collections::{BTreeMap, BTreeSet};

use crate::planner::model::{Change, Goal, Layout, id_list};
use barnabas_base::text::printable;
use barnabas_base::units::{counted, short_bytes};

/// Checks that the brokers suffice for a goal.
pub(crate) fn check_goal(layout: &Layout, goal: &Goal) -> Result<(), String> {
    if let Some(id) = goal
        .drain
        .iter()
        .find(|id| !layout.brokers.contains_key(id))
    {
        let known = id_list(layout.brokers.keys().copied());
        return Err(format!(
            "the cluster has no broker {id}; its brokers are {known}"
        ));
    }
    let usable = layout.usable(goal).count();
    let down = layout
        .brokers
        .iter()
        .filter(|(id, it)| !it.is_up && !goal.drain.contains(id));
    let down: Vec<i32> = down.map(|(id, _)| *id).collect();
    for partition in &layout.partitions {
        // A reassignment ends only when all remaining replicas are in sync. A broker that is only
        // being added can be replaced without asking, since it has never counted.
        let mut replicas = partition.replicas.iter();
        if let Some(id) = replicas.find(|id| down.contains(id) && !partition.adding.contains(id)) {
            return Err(format!(
                "broker {id} is down and has a replica of {}; start it, or empty it with --drain {}",
                layout.name(partition),
                id_list(goal.drain.iter().copied().chain([*id]))
            ));
        }
        let factor = goal.replication_factor.unwrap_or(partition.replicas.len());
        if factor > usable {
            let after_drain = if goal.drain.is_empty() {
                ""
            } else {
                " after the drain"
            };
            return Err(format!(
                "{} needs {}, but the cluster has {}{after_drain}",
                layout.name(partition),
                counted(factor, "replica"),
                counted(usable, "live broker")
            ));
        }
    }
    Ok(())
}

/// Checks a plan, whether the planner has made it or a file contains it.
pub fn check_plan(layout: &Layout, goal: &Goal, plan: &[Change]) -> Result<(), String> {
    let usable_racks: BTreeSet<_> = layout.usable(goal).map(|(_, it)| &it.rack).collect();
    for change in plan {
        check_replicas(layout, change)?;
        if !goal.allows_fewer_racks {
            check_racks(layout, change, usable_racks.len())?;
        }
    }
    check_free_space(layout, plan)
}

fn check_replicas(layout: &Layout, change: &Change) -> Result<(), String> {
    let partition = &layout.partitions[change.partition];
    let refuse = |why: String| Err(format!("the plan for {} {why}", layout.name(partition)));
    for (at, id) in change.replicas.iter().enumerate() {
        match layout.brokers.get(id) {
            None => {
                return refuse(format!(
                    "names broker {id}, which the cluster does not have"
                ));
            }
            Some(broker) if !broker.is_up => {
                return refuse(format!("names broker {id}, which is down"));
            }
            Some(_) if change.replicas[..at].contains(id) => {
                return refuse(format!("names broker {id} twice"));
            }
            Some(_) => {}
        }
    }
    let topic = &layout.topics[partition.topic];
    let factor = change.replicas.len();
    if factor == 0 {
        return refuse("names no broker".to_owned());
    }
    if factor != partition.replicas.len() && factor < topic.min_insync_replicas {
        return refuse(format!(
            "has {}, but min.insync.replicas of the topic {} is {}; lower that first",
            counted(factor, "replica"),
            printable(&topic.name),
            topic.min_insync_replicas
        ));
    }
    Ok(())
}

/// A partition must keep its number of racks, and each new replica must add one if it can.
fn check_racks(layout: &Layout, change: &Change, usable_racks: usize) -> Result<(), String> {
    let partition = &layout.partitions[change.partition];
    let racks = |ids: &[i32]| {
        let brokers = ids.iter().filter_map(|id| layout.brokers.get(id));
        // The rack of a broker that is no longer registered is unknown.
        let known = brokers.filter(|it| it.is_up || it.rack.is_some());
        known.map(|it| &it.rack).collect::<BTreeSet<_>>().len()
    };
    let holders: Vec<i32> = partition.holders().collect();
    let replicas = change.replicas.iter();
    let (kept, added): (Vec<i32>, Vec<i32>) =
        replicas.partition(|id| partition.replicas.contains(id));
    let possible = usable_racks.min(racks(&kept) + added.len());
    let needed = possible.max(racks(&holders).min(change.replicas.len()));
    match racks(&change.replicas) {
        spanned if spanned < needed => Err(format!(
            "{} would be in {} instead of {needed} on the brokers {}; --allow-fewer-racks accepts that",
            layout.name(partition),
            counted(spanned, "rack"),
            id_list(change.replicas.iter().copied())
        )),
        _ => Ok(()),
    }
}

fn check_free_space(layout: &Layout, plan: &[Change]) -> Result<(), String> {
    let mut growth: BTreeMap<i32, f64> = BTreeMap::new();
    for change in plan {
        let partition = &layout.partitions[change.partition];
        // The copies of a running reassignment have taken a part of their space already.
        let before = partition.replicas.iter().chain(&partition.removing);
        let before = before.map(|id| (id, -1.0));
        for (id, sign) in before.chain(change.replicas.iter().map(|id| (id, 1.0))) {
            *growth.entry(*id).or_default() += sign * partition.bytes as f64;
        }
    }
    for (id, bytes) in growth {
        let free = layout.brokers.get(&id).and_then(|it| it.free_bytes);
        if let Some(free) = free.filter(|free| bytes > *free) {
            let bytes = short_bytes(bytes);
            let free = short_bytes(free);
            return Err(format!(
                "broker {id} would grow by {bytes}, but has only {free} free"
            ));
        }
    }
    Ok(())
}
