//! Makes a plan, without I/O. The same layout always gives the same plan.
//!
//! The aims have an order: racks, the spread of each topic, the number of replicas, bytes, leaders.
//! Each step improves one aim and worsens none before it, so planning ends. It ends when a whole
//! round finds no step, and whether there is a step does not depend on earlier ones. A second plan
//! is therefore empty.
//!
//! - `placement`: where the replicas are while the plan is made, and which moves are allowed.
//! - `spread`: the replicas of a partition over racks, and those of a topic over brokers.
//! - `counts`: the number of replicas of each broker.
//! - `bytes`: their bytes.
//! - `leaders`: the order of the replicas.
//! - `pairs`: selects the brokers of a step, and the partitions that it looks at.

mod bytes;
mod counts;
mod leaders;
mod pairs;
mod placement;
mod spread;

use self::placement::Placement;
use super::checks::{check_goal, check_plan};
use super::model::{Change, Goal, Layout};

/// Returns the changes in the order of the partitions, or the reason why there is no plan.
pub(super) fn plan(layout: &Layout, goal: &Goal) -> Result<Vec<Change>, String> {
    check_goal(layout, goal)?;
    let mut placement = Placement::new(layout, goal);
    spread::reach_replication_factors(&mut placement);
    spread::mend_racks(&mut placement);
    loop {
        let steps = placement.steps();
        spread::spread_topics(&mut placement);
        counts::even_out(&mut placement);
        bytes::even_out(&mut placement);
        if placement.steps() == steps {
            break;
        }
    }
    let mut assignment = placement.assignment();
    leaders::even_out(&placement, &mut assignment);
    let changes = assignment
        .iter()
        .enumerate()
        .filter_map(|(partition, brokers)| {
            let replicas: Vec<i32> = brokers.iter().map(|it| placement.brokers[*it].id).collect();
            let is_settled = layout.partitions[partition].is_settled_on(&replicas);
            (!is_settled).then_some(Change {
                partition,
                replicas,
            })
        });
    let changes: Vec<Change> = changes.collect();
    check_plan(layout, goal, &changes)?;
    Ok(changes)
}
