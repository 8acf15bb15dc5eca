//! Members join, leave and miss responses at random, while the coordinator reloads.

use std::collections::{BTreeMap, BTreeSet};

use super::testkit::{heartbeat, join, owning, partitions, streams_group};
use crate::group::scenario::{GroupScenario, arc};
use barnabas_os::random::TestRng;

const TASKS: i32 = 9;

/// What a client has learned. Two members share a process.
#[derive(Default)]
struct Member {
    epoch: i32,
    active: Vec<i32>,
    standby: Vec<i32>,
}

fn beat(group: &mut GroupScenario, number: usize, member: &mut Member, loses_response: bool) {
    let id = format!("m{number}");
    let mut request = match member.epoch {
        0 => join(&id),
        epoch => owning(&id, epoch, &member.active, &member.standby),
    };
    request.process_id = Some(arc(&format!("p{}", number / 2)));
    match group.exchanges(request) {
        Err(_) => *member = Member::default(),
        Ok(_) if loses_response => {}
        Ok(response) => {
            member.epoch = response.member_epoch;
            if let Some((active, standby)) = response.active_tasks.zip(response.standby_tasks) {
                member.active = partitions(&active);
                member.standby = partitions(&standby);
            }
        }
    }
}

#[test]
fn no_task_runs_twice_and_every_task_finds_its_members() {
    for seed in 0..40 {
        println!("seed {seed}");
        let mut random = TestRng(seed);
        let mut members = BTreeMap::<usize, Member>::new();
        let mut group = streams_group(&[("group.streams.num.standby.replicas", "1")]);
        group.grow_topic("t", TASKS);
        group.grow_topic("log", TASKS);
        for _ in 0..150 {
            let number = random.next_below(6);
            if random.chance_one_in(8) && members.remove(&number).is_some() {
                group.beats(heartbeat(&format!("m{number}"), -1));
            } else if random.chance_one_in(30) {
                group.reloads();
            } else {
                let member = members.entry(number).or_default();
                beat(&mut group, number, member, random.chance_one_in(6));
            }
            let mut active = BTreeSet::new();
            let mut copies = BTreeSet::new();
            for (number, it) in &members {
                assert!(it.active.iter().all(|task| active.insert(*task)));
                let mut all = it.active.iter().chain(&it.standby);
                assert!(all.all(|task| copies.insert((number / 2, *task))));
            }
        }
        for _ in 0..8 {
            for (number, member) in &mut members {
                beat(&mut group, *number, member, false);
            }
        }
        let processes = BTreeSet::from_iter(members.keys().map(|it| it / 2)).len();
        let active: usize = members.values().map(|it| it.active.len()).sum();
        let standby: usize = members.values().map(|it| it.standby.len()).sum();
        let tasks = usize::try_from(TASKS).unwrap();
        assert_eq!(active, tasks * processes.min(1));
        assert_eq!(active + standby, tasks * processes.min(2));
        let most = members
            .values()
            .map(|it| it.active.len())
            .max()
            .unwrap_or(0);
        assert!(most <= tasks.div_ceil(members.len().max(1)) + 1, "{most}");
    }
}
