//! Stories of the planner, its properties on seeded random clusters, and a large cluster.

use std::collections::BTreeMap;

use crate::planner::model::{Change, Goal, Layout, Partition};
use crate::planner::plan;
use crate::planner::testkit::{add_partition, after, drain, factor, layout};
use barnabas_os::random::TestRng;

const GB: i64 = 1_000_000_000;

/// The replicas, leaders and bytes of each usable broker.
fn loads(layout: &Layout, goal: &Goal) -> [Vec<i64>; 3] {
    let mut loads: BTreeMap<i32, [i64; 3]> =
        layout.usable(goal).map(|(id, _)| (id, [0; 3])).collect();
    for partition in &layout.partitions {
        for id in &partition.replicas {
            if let Some([replicas, leaders, bytes]) = loads.get_mut(id) {
                *replicas += 1;
                *leaders += i64::from(*id == partition.leader);
                *bytes += partition.bytes;
            }
        }
    }
    [0, 1, 2].map(|at| loads.values().map(|it| it[at]).collect())
}

fn range(values: &[i64]) -> (i64, i64) {
    (*values.iter().min().unwrap(), *values.iter().max().unwrap())
}

fn copies(layout: &Layout, plan: &[Change]) -> i64 {
    let copies = plan
        .iter()
        .flat_map(|it| layout.partitions[it.partition].receivers(&it.replicas));
    copies.map(|_| 1).sum()
}

/// The copies that any plan needs to leave the numbers of replicas within one of each other.
fn fewest_copies(layout: &Layout) -> i64 {
    let [replicas, ..] = loads(layout, &Goal::default());
    let sum = replicas.iter().sum::<i64>();
    let brokers = i64::try_from(replicas.len()).unwrap();
    let floor = sum / brokers;
    let ceiling = (sum + brokers - 1) / brokers;
    let surplus: i64 = replicas.iter().map(|it| (it - ceiling).max(0)).sum();
    surplus.max(replicas.iter().map(|it| (floor - it).max(0)).sum())
}

/// The number of replicas in each rack that has some, the largest first.
fn rack_counts(layout: &Layout, partition: &Partition) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    for id in &partition.replicas {
        *counts.entry(&layout.brokers[id].rack).or_default() += 1;
    }
    let mut counts: Vec<usize> = counts.into_values().collect();
    counts.sort_by(|a, b| b.cmp(a));
    counts
}

fn replicas(layout: &Layout, goal: &Goal) -> Vec<Vec<i32>> {
    let planned = after(layout, &plan(layout, goal).unwrap());
    planned
        .partitions
        .into_iter()
        .map(|it| it.replicas)
        .collect()
}

#[test]
fn an_even_cluster_gets_an_empty_plan() {
    let even = layout(
        "...",
        &[("t", GB, &[1, 2]), ("t", GB, &[2, 3]), ("t", GB, &[3, 1])],
    );
    assert_eq!(plan(&even, &Goal::default()), Ok(vec![]));
    assert_eq!(plan(&layout("...", &[]), &Goal::default()), Ok(vec![]));
}

#[test]
fn leaders_are_evened_out_without_copies() {
    // Broker 1 shares nothing with broker 3, so broker 2 has to pass a partition on.
    let chain = layout(
        "...",
        &[("t", 0, &[1, 2]), ("t", 0, &[1, 2]), ("u", 0, &[2, 3])],
    );
    let led = replicas(&chain, &factor(2));
    assert_eq!((led[0][0] + led[1][0], &led[2]), (3, &vec![3, 2]));
}

#[test]
fn a_preferred_replica_that_does_not_lead_is_elected() {
    let mut cluster = layout("..", &[("t", 0, &[1, 2]), ("t", 0, &[2, 1])]);
    cluster.partitions[1].leader = 1;
    let election = Change {
        partition: 1,
        replicas: vec![2, 1],
    };
    assert_eq!(plan(&cluster, &Goal::default()), Ok(vec![election]));
}

#[test]
fn bytes_are_evened_out_by_one_swap() {
    let sizes = [
        ("a", 9 * GB, &[1][..]),
        ("b", 8 * GB, &[1]),
        ("c", 2 * GB, &[2]),
        ("d", GB, &[2]),
    ];
    let cluster = layout("..", &sizes);
    let planned = plan(&cluster, &Goal::default()).unwrap();
    assert_eq!(copies(&cluster, &planned), 2);
    assert_eq!(
        loads(&after(&cluster, &planned), &Goal::default())[2],
        [10 * GB; 2]
    );
}

#[test]
fn one_huge_partition_moves_nothing() {
    let sizes = [
        ("a", 900 * GB, &[1][..]),
        ("b", GB, &[1]),
        ("c", GB / 2, &[2]),
        ("d", 0, &[2]),
    ];
    assert_eq!(plan(&layout("..", &sizes), &Goal::default()), Ok(vec![]));
}

#[test]
fn a_topic_on_one_broker_is_spread_although_the_sums_are_even() {
    let cluster = layout(
        "..",
        &[[("a", 0, &[1][..]); 4], [("b", 0, &[2][..]); 4]].concat(),
    );
    let spread = replicas(&cluster, &Goal::default());
    assert!(
        spread
            .chunks(4)
            .all(|topic| topic.contains(&vec![1]) && topic.contains(&vec![2]))
    );
}

#[test]
fn a_new_broker_gets_replicas_and_leaders_of_every_topic() {
    let mut cluster = layout("....", &[]);
    for at in 0..120 {
        add_partition(
            &mut cluster,
            &format!("t{}", at / 12),
            GB,
            vec![at % 3 + 1, (at + 1) % 3 + 1],
        );
    }
    for topic in replicas(&cluster, &Goal::default()).chunks(12) {
        let held = topic.iter().filter(|it| it.contains(&4)).count();
        let led = topic.iter().filter(|it| it[0] == 4).count();
        assert!(
            (5..=7).contains(&held) && (1..=5).contains(&led),
            "{topic:?}"
        );
    }
}

#[test]
fn a_partition_in_one_rack_is_mended() {
    let cluster = layout("aabb", &[("t", 0, &[1, 2]), ("t", 0, &[3, 4])]);
    for ids in replicas(&cluster, &Goal::default()) {
        assert_eq!(ids.iter().filter(|id| **id <= 2).count(), 1);
    }
}

#[test]
fn a_dead_broker_is_drained_and_gets_nothing() {
    let mut cluster = layout("....", &[("t", GB, &[1, 2]), ("t", GB, &[3, 1])]);
    for id in [2, 4] {
        cluster.brokers.get_mut(&id).unwrap().is_up = false;
    }
    assert_eq!(replicas(&cluster, &drain(&[2])), [[1, 3], [3, 1]]);
}

#[test]
fn a_running_move_is_taken_over_unless_its_target_is_dead() {
    let mut cluster = layout("...", &[("t", GB, &[2])]);
    let partition = &mut cluster.partitions[0];
    partition.leader = 1;
    partition.adding = vec![2];
    partition.removing = vec![1];
    let to = |id| {
        Ok(vec![Change {
            partition: 0,
            replicas: vec![id],
        }])
    };
    assert_eq!(plan(&cluster, &drain(&[1])), to(2));
    cluster.brokers.get_mut(&2).unwrap().is_up = false;
    assert_eq!(plan(&cluster, &drain(&[1])), to(3));
}

#[test]
fn what_cannot_be_done_is_refused_with_the_reason() {
    let cluster = || layout("aabc", &[("t", GB, &[1, 3, 4])]);
    let refusal = |cluster: &Layout, goal| plan(cluster, &goal).unwrap_err();
    let mut strict = cluster();
    let mut dead = cluster();
    let mut full = cluster();
    strict.topics[0].min_insync_replicas = 2;
    dead.brokers.get_mut(&3).unwrap().is_up = false;
    full.brokers.get_mut(&2).unwrap().free_bytes = Some(5e8);
    let cases = [
        (
            refusal(&cluster(), drain(&[9])),
            "no broker 9; its brokers are 1,2,3,4",
        ),
        (
            refusal(&cluster(), factor(5)),
            "t-0 needs 5 replicas, but the cluster has 4 live brokers",
        ),
        (
            refusal(&cluster(), drain(&[1, 2])),
            "has 2 live brokers after the drain",
        ),
        (
            refusal(&cluster(), drain(&[4])),
            "t-0 would be in 2 racks instead of 3",
        ),
        (
            refusal(&strict, factor(1)),
            "min.insync.replicas of the topic t is 2",
        ),
        (
            refusal(&dead, drain(&[1])),
            "broker 3 is down and has a replica of t-0; start it, or empty it with --drain 1,3",
        ),
        (
            refusal(&full, drain(&[1])),
            "broker 2 would grow by 1 GB, but has only 500 MB free",
        ),
    ];
    for (refusal, reason) in cases {
        assert!(refusal.contains(reason), "{refusal}");
    }
    let allowed = Goal {
        allows_fewer_racks: true,
        ..drain(&[4])
    };
    assert_eq!(replicas(&cluster(), &allowed), [[1, 3, 2]]);
}

/// A size between 1 MB and 1 GB, of which the small ones are far more common.
fn skewed_size(rng: &mut TestRng) -> i64 {
    let size = (1_000_000 + rng.next_below(1_000_000)) << rng.next_below(10);
    i64::try_from(size).unwrap()
}

/// Topics on the first `used` brokers, at random and without regard to racks.
fn random_layout(rng: &mut TestRng, racks: &str, used: usize, topics: usize) -> Layout {
    let mut cluster = layout(racks, &[]);
    for topic in 0..topics {
        let factor = 1 + rng.next_below(used.min(4));
        let size = skewed_size(rng);
        for _ in 0..=rng.next_below(20) {
            let mut ids: Vec<i32> = (1..).take(used).collect();
            let replicas = (0..factor)
                .map(|_| ids.swap_remove(rng.next_below(ids.len())))
                .collect();
            let bytes = if topic % 2 == 0 {
                size
            } else {
                skewed_size(rng)
            };
            add_partition(&mut cluster, &format!("t{topic:03}"), bytes, replicas);
        }
    }
    cluster
}

#[test]
fn plans_for_random_clusters_keep_their_promises() {
    let mut planned_seeds = 0;
    for seed in 0..400 {
        let rng = &mut TestRng(seed);
        let brokers = 1 + rng.next_below(10);
        let rack_count = 1 + rng.next_below(4);
        let racks: String = (0..brokers)
            .map(|_| ['.', 'a', 'b', 'c'][rng.next_below(rack_count)])
            .collect();
        let used = 1 + rng.next_below(brokers);
        let topics = rng.next_below(10);
        let cluster = random_layout(rng, &racks, used, topics);
        let mut goal = Goal {
            allows_fewer_racks: true,
            ..Goal::default()
        };
        if rng.chance_one_in(3) {
            goal.drain
                .insert(i32::try_from(1 + rng.next_below(brokers)).unwrap());
        }
        goal.replication_factor = rng.chance_one_in(3).then(|| 1 + rng.next_below(4));
        goal.allows_fewer_racks = !goal.drain.is_empty();
        match plan(&cluster, &goal) {
            Ok(planned) => {
                check_promises(seed, &cluster, &goal, &planned);
                planned_seeds += 1;
            }
            Err(why) => assert!(why.contains("live broker"), "seed {seed}: {why}"),
        }
    }
    assert!(planned_seeds > 300, "{planned_seeds}");
}

fn check_promises(seed: u64, cluster: &Layout, goal: &Goal, planned: &[Change]) {
    let result = after(cluster, planned);
    assert_eq!(plan(cluster, goal).as_deref(), Ok(planned), "seed {seed}");
    assert_eq!(plan(&result, goal), Ok(vec![]), "seed {seed}");
    let mut racks: Vec<_> = cluster.usable(goal).map(|(_, it)| &it.rack).collect();
    racks.sort();
    racks.dedup();
    let mut needed_copies = 0;
    for (old, new) in cluster.partitions.iter().zip(&result.partitions) {
        let factor = goal.replication_factor.unwrap_or(old.replicas.len());
        let usable = cluster
            .usable(goal)
            .filter(|(id, _)| new.replicas.contains(id));
        assert_eq!(
            (usable.count(), new.replicas.len()),
            (factor, factor),
            "seed {seed}"
        );
        let kept = old.replicas.iter().filter(|id| !goal.drain.contains(id));
        needed_copies += factor.saturating_sub(kept.count());
        if goal.moves_any_replica() {
            let old = rack_counts(cluster, old);
            let new = rack_counts(cluster, new);
            assert!(
                new <= old && new.len() == factor.min(racks.len()),
                "seed {seed}"
            );
        }
    }
    if !goal.moves_any_replica() {
        assert_eq!(
            copies(cluster, planned),
            i64::try_from(needed_copies).unwrap(),
            "seed {seed}"
        );
    } else if racks.len() == 1 {
        let (fewest, most) = range(&loads(&result, goal)[0]);
        assert!(most - fewest <= 1, "seed {seed}");
    }
    let leads = |id: i32| {
        result
            .partitions
            .iter()
            .filter(|it| it.leader == id)
            .count()
    };
    let leads: BTreeMap<i32, usize> = result.brokers.keys().map(|id| (*id, leads(*id))).collect();
    for partition in &result.partitions {
        let is_even = |id| leads[id] + 1 >= leads[&partition.leader];
        assert!(partition.replicas.iter().all(is_even), "seed {seed}");
    }
}

/// Topics as a controller places them on the first `used` brokers, whose racks take turns.
fn striped_layout(rng: &mut TestRng, racks: &str, used: usize, partitions: usize) -> Layout {
    let mut cluster = layout(racks, &[]);
    while cluster.partitions.len() < partitions {
        let name = format!("t{:06}", cluster.topics.len());
        let count =
            [1, 3, 6, 12, 50, 200][rng.next_below(6)].min(partitions - cluster.partitions.len());
        let first = rng.next_below(used);
        let size = skewed_size(rng);
        for at in first..first + count {
            let ids = (at..at + 3).map(|it| i32::try_from(it % used + 1).unwrap());
            let hot = if rng.chance_one_in(100) { 20 } else { 1 };
            add_partition(&mut cluster, &name, size * hot, ids.collect());
        }
    }
    cluster
}

#[test]
fn new_brokers_cost_no_more_copies_than_the_lower_bound() {
    for seed in 0..20 {
        let rng = &mut TestRng(seed);
        let used = 3 + rng.next_below(8);
        let added = 1 + rng.next_below(4);
        let mut cluster = striped_layout(rng, &".".repeat(used + added), used, 300);
        cluster.partitions.iter_mut().for_each(|it| it.bytes = GB);
        let planned = plan(&cluster, &Goal::default()).unwrap();
        let copies = copies(&cluster, &planned);
        let bound = fewest_copies(&cluster);
        // The lower bound ignores that a broker gets only a part of the surplus in whole replicas.
        assert!(
            (bound..=bound + 4).contains(&copies),
            "seed {seed}: {copies} for {bound}"
        );
    }
}

#[track_caller]
fn assert_within_five_percent(result: &Layout, context: &str) {
    for values in loads(result, &Goal::default()) {
        let (least, most) = range(&values);
        assert!(most * 100 <= least * 105, "{context}: {least} to {most}");
    }
}

#[test]
fn skewed_sizes_are_evened_out_with_few_further_copies() {
    for seed in 0..20 {
        let cluster = striped_layout(&mut TestRng(seed), &"abc".repeat(4), 9, 600);
        let planned = plan(&cluster, &Goal::default()).unwrap();
        assert_within_five_percent(&after(&cluster, &planned), &format!("seed {seed}"));
        let copies = copies(&cluster, &planned);
        let bound = fewest_copies(&cluster);
        assert!(
            copies * 100 <= bound * 120,
            "seed {seed}: {copies} for {bound}"
        );
    }
}

#[test]
fn a_hundred_brokers_with_200_000_partitions_end_within_five_percent() {
    let cluster = striped_layout(&mut TestRng(1), &"abcd".repeat(25), 88, 200_000);
    let planned = plan(&cluster, &Goal::default()).unwrap();
    let copies = copies(&cluster, &planned);
    let bound = fewest_copies(&cluster);
    let result = after(&cluster, &planned);
    let ranges = loads(&result, &Goal::default()).map(|it| range(&it));
    println!("{copies} copies for a lower bound of {bound}, ranges {ranges:?}");
    assert_within_five_percent(&result, "large");
    assert!(copies * 100 <= bound * 105);
}
