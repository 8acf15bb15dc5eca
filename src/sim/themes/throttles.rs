//! Throttled reassignments. Without faults, a move takes the time that its rate implies, and its
//! partitions advance together. A move that its rate has stopped delays no producer, and ends at once
//! with a higher rate. Moves also end after faults, cancellations and new targets.

use std::time::Duration;

use super::steps::{sleep_ms, start_all, stir_clients};
use crate::client::{Client, succeeded};
use crate::cluster::REPLICATION_FACTOR;
use crate::node::CONTROLLER_PORT;
use crate::world::World;
use crate::write_history::{PARTITIONS, TOPIC};
use crate::{admin, producer, stored, writer};
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_os::sim::net::Link;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::build::BatchBuilder;

const LOGGER: &str = "barnabas::sim::themes::throttles";

/// The topic whose move is timed. It gets no records meanwhile.
const BULK: &str = "bulk";
const BULK_BATCHES: i32 = 180;

const LEADER: &str = "leader";
const FOLLOWER: &str = "follower";

/// The longest write on healthy links: a few round trips and syncs.
const WRITE_MAX: Duration = Duration::from_millis(200);

pub(super) async fn run(mut client: Client) {
    let sides = sim::pick(&[&[LEADER][..], &[FOLLOWER], &[LEADER, FOLLOWER]]);
    if sim::one_in(2) {
        return time_a_move(&mut client, sides).await;
    }
    for _ in 0..10 {
        writer::write_some(&client.world).await;
    }
    for side in sides {
        set(
            &mut client,
            &Resource::topic(TOPIC),
            side,
            "replicas",
            Some("*"),
        )
        .await;
    }
    if sim::one_in(2) {
        stop_and_release_a_move(&mut client, sides).await;
    }
    move_under_faults(&mut client, sides).await;
}

async fn time_a_move(client: &mut Client, sides: &[&str]) {
    let world = client.world.clone();
    let brokers = sim::shuffled(world.cluster.brokers());
    let partitions = sim::pick(&[1, 2, 3]);
    // Several brokers share the rate of the only leader, or that of the only follower.
    let one = brokers[0];
    let others = &brokers[1..=sim::pick(&[1, 3])];
    let other = |index: i32| others[usize::try_from(index).unwrap() % others.len()];
    let source_of = |index| {
        if sides == [FOLLOWER] {
            other(index)
        } else {
            one
        }
    };
    let target_of = |index| {
        if sides == [FOLLOWER] {
            one
        } else {
            other(index)
        }
    };
    let sources: Vec<_> = (0..partitions).map(source_of).collect();
    let bytes = fill_bulk_topic(client, &sources).await;

    let seconds = 8 + sim::below(8);
    let rate = (bytes / seconds).to_string();
    for side in sides {
        let pair = |index| match *side {
            LEADER => format!("{index}:{}", source_of(index)),
            _ => format!("{index}:{}", target_of(index)),
        };
        let pairs = (0..partitions).map(pair).collect::<Vec<_>>().join(",");
        let list = sim::pick(&["*", &pairs]);
        set(client, &Resource::topic(BULK), side, "replicas", Some(list)).await;
        if sim::one_in(2) {
            set(client, &Resource::all_brokers(), side, "rate", Some(&rate)).await;
            continue;
        }
        set(client, &Resource::all_brokers(), side, "rate", Some("1")).await;
        for id in &brokers {
            let broker = Resource::new(ResourceType::Broker, id.to_string());
            set(client, &broker, side, "rate", Some(&rate)).await;
        }
    }
    let began = sim::elapsed();
    let implied = Duration::from_secs(seconds as u64);
    info!(bytes, ?implied, ?sides, "timing a move");
    for index in 0..partitions {
        reassign(client, (BULK, index), Some(&[target_of(index)])).await;
    }
    clock::sleep(implied / 2).await;
    for index in 0..partitions {
        let target = world.cluster.node(target_of(index));
        let copied = stored::stored_log(target, &format!("{BULK}-{index}")).len();
        let percent = 100 * copied * sources.len() / usize::try_from(BULK_BATCHES).unwrap();
        // Each log directory has its own fetcher, so one of three partitions may get half the rate.
        let most = if partitions == 3 { 90 } else { 75 };
        assert!(
            (25..=most).contains(&percent),
            "unfair throttle: {BULK}-{index} has {percent} % after half of the time"
        );
    }
    let has_ended = || (0..partitions).all(|it| has_replicas(&world, (BULK, it), &[target_of(it)]));
    world.until("the end of the timed move", has_ended).await;
    let took = sim::elapsed() - began;
    assert!(
        took.abs_diff(implied) <= implied / 5,
        "wrong rate: a move of {implied:?} took {took:?}"
    );
}

/// Creates a partition on each of these brokers, with batches of random sizes. Returns their bytes.
async fn fill_bulk_topic(client: &mut Client, sources: &[i32]) -> usize {
    let world = client.world.clone();
    let partitions = sources.len().try_into().unwrap();
    let create = async |client: &mut Client| {
        admin::create_topic(client, BULK, partitions, 1).await;
        world.image().topics.topic_id(BULK)
    };
    client.retry(create).await;
    let topic = Resource::topic(BULK);
    let option = ("internal.segment.bytes", "30000");
    let enlarge = async |client: &mut Client| {
        admin::set_option(client, world.controller(), &topic, option).await
    };
    client.retry(enlarge).await;
    let mut bytes = 0;
    for (index, source) in (0..).zip(sources) {
        reassign(client, (BULK, index), Some(&[*source])).await;
        let is_placed = || has_replicas(&world, (BULK, index), &[*source]);
        world
            .until("an empty partition that moves", is_placed)
            .await;
        world.settle().await;
        let mut writer = Client::of_topic(&world, BULK);
        for _ in 0..BULK_BATCHES / partitions {
            let mut batch = BatchBuilder::new(0);
            let value = vec![0; 100 + sim::below(300)];
            batch.append(clock::wall_ms(), None, Some(&value), &[]);
            let request = producer::produce_request(BULK, index, batch).with_acks(1);
            let send = async |client: &mut Client| producer::send(client, index, &request).await;
            writer.retry(send).await;
        }
        let log = stored::stored_log(world.cluster.node(*source), &format!("{BULK}-{index}"));
        bytes += log.values().map(Vec::len).sum::<usize>();
    }
    bytes
}

async fn stop_and_release_a_move(client: &mut Client, sides: &[&str]) {
    let world = client.world.clone();
    let all = Resource::all_brokers();
    for side in sides {
        set(client, &all, side, "rate", Some(sim::pick(&["0", "1"]))).await;
    }
    world.settle().await;
    let mut targets = Vec::new();
    for index in 0..PARTITIONS {
        let replicas = world.partition(index).replicas;
        let mut brokers = world.cluster.brokers();
        brokers.retain(|id| !replicas.contains(&NodeId(*id)));
        let target = [replicas[0].0, replicas[1].0, sim::pick(&brokers)];
        reassign(client, (TOPIC, index), Some(&target)).await;
        targets.push((index, target));
    }
    let began = sim::elapsed();
    let acknowledged = world.writes.borrow().len();
    for _ in 0..5 {
        writer::write_some(&world).await;
        sleep_ms(0..=1000).await;
    }
    let slowest = {
        let writes = &world.writes.borrow().acknowledged[acknowledged..];
        writes
            .iter()
            .map(|it| it.during.end - it.during.start)
            .max()
    };
    assert!(
        slowest <= Some(WRITE_MAX),
        "throttled ISR: a write took {slowest:?} after {began:?}"
    );
    let has_ended =
        |(index, target): &(i32, [i32; 3])| has_replicas(&world, (TOPIC, *index), target);
    assert!(
        !targets.iter().any(has_ended),
        "wrong rate: a stopped move has ended"
    );

    for side in sides {
        match sim::below(3) {
            0 => set(client, &all, side, "rate", None).await,
            1 => set(client, &all, side, "rate", Some("1000000")).await,
            _ => set(client, &Resource::topic(TOPIC), side, "replicas", None).await,
        }
    }
    let have_all_ended = || targets.iter().all(has_ended);
    world
        .within(
            Duration::from_secs(2),
            "the end of a released move",
            have_all_ended,
        )
        .await;
}

async fn move_under_faults(client: &mut Client, sides: &[&str]) {
    let world = client.world.clone();
    let all = Resource::all_brokers();
    let random_target = || sim::shuffled(world.cluster.brokers())[..REPLICATION_FACTOR].to_vec();
    world.tolerate_everything();
    for side in sides {
        set(client, &Resource::topic(TOPIC), side, "replicas", Some("*")).await;
        set(client, &all, side, "rate", Some("500")).await;
    }
    for _ in 0..4 + sim::below(6) {
        let partition = (TOPIC, sim::pick(&Vec::from_iter(0..PARTITIONS)));
        match sim::below(5) {
            0 => reassign(client, partition, None).await,
            1 => {
                let rate = sim::pick(&[None, Some("1"), Some("300"), Some("3000")]);
                set(client, &all, sim::pick(sides), "rate", rate).await;
            }
            _ => reassign(client, partition, Some(&random_target())).await,
        }
        sleep_ms(0..=1500).await;
        stir_clients(&world).await;
        let any = sim::pick(&world.cluster.ids());
        let victim = sim::pick(&[any, any, world.controller()]);
        match sim::below(4) {
            0 => world
                .cluster
                .set_links(&[victim], &world.cluster.ids(), Link::CUT),
            1 | 2 => world.cluster.node(victim).kill(),
            _ => continue,
        }
        sleep_ms(0..=3000).await;
        world.cluster.repair_links();
        start_all(&world).await;
    }
    for side in sides {
        set(client, &all, side, "rate", sim::pick(&[None, Some("3000")])).await;
    }
    for index in 0..PARTITIONS {
        let target = random_target();
        reassign(client, (TOPIC, index), Some(&target)).await;
        let has_ended = || has_replicas(&world, (TOPIC, index), &target);
        world.until("the end of a move", has_ended).await;
    }
}

fn has_replicas(world: &World, (topic, index): (&str, i32), replicas: &[i32]) -> bool {
    let image = world.image();
    let partition = &image.topics.topic_by_name(topic).unwrap().partitions[&index];
    !partition.is_reassigning() && partition.replicas.iter().map(|id| &id.0).eq(replicas)
}

/// Sets or removes the rate or the replicas of one side.
async fn set(
    client: &mut Client,
    resource: &Resource,
    side: &str,
    what: &str,
    value: Option<&str>,
) {
    let name = format!("{side}.replication.throttled.{what}");
    info!(resource = resource.name, name, value, "changing a throttle");
    let change = async |client: &mut Client| {
        let controller = client.world.controller();
        admin::change_option(client, controller, resource, (&name, value)).await
    };
    client.retry(change).await;
}

/// Starts or cancels a reassignment. A broker might forward an old request after a newer one, so the
/// request goes to the controller.
async fn reassign(client: &mut Client, partition: (&str, i32), replicas: Option<&[i32]>) {
    let request = admin::reassignment(partition, replicas);
    let send = async |client: &mut Client| {
        let controller = (client.world.controller(), CONTROLLER_PORT);
        let response = client.call_port(controller, &request, i16::MAX).await?;
        let expected = [ErrorCode::NotController, ErrorCode::RequestTimedOut];
        succeeded(response.error_code, &expected)?;
        Some(response.responses[0].partitions[0].error_code)
    };
    let refusals: &[_] = match replicas {
        Some(_) => &[],
        // The reassignment may have ended, or only its new replicas may be in sync.
        None => &[
            ErrorCode::NoReassignmentInProgress,
            ErrorCode::InvalidReplicaAssignment,
        ],
    };
    succeeded(client.retry(send).await, refusals);
}
