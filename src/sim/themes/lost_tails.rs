//! All replicas of one partition fail. A clean election then loses nothing, and an unclean one keeps
//! the best log.

use std::rc::Rc;

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::steps::{cut_power, expect_service, sleep_ms, start_all, start_together};
use crate::client::{Client, text};
use crate::placed_topic::PlacedTopic;
use crate::stored::{intact_end, stray_offsets};
use crate::topics::TOPIC;
use crate::world::World;
use crate::{admin, checks, consumer, share_worker};
use barnabas_client::UpToKafka41;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::image::topics::Partition;
use barnabas_os::sim;

const SYNC_ALL: &str = "log.flush.interval.messages";
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

pub(super) async fn run(client: Client) {
    let world = client.world;
    world.tolerate_everything();
    let brokers = sim::shuffled(world.cluster.brokers());
    // The later stories need a controller that outlasts the brokers.
    let story = sim::below(if world.cluster.voters().len() == 1 {
        11
    } else {
        4
    });
    let replicas = if story == 10 { &brokers[..1] } else { &brokers };
    let mut it = Story {
        topic: PlacedTopic::create(&world, TOPIC, replicas, &[]).await,
        brokers: sim::shuffled(replicas.to_vec()),
        world: world.clone(),
        end: 0,
    };
    match story {
        0 => it.keep_best_log().await,
        1 => it.switch_syncs_on().await,
        2 => it.switch_syncs_off().await,
        3 => it.elect_on_request().await,
        4 => it.delete_records().await,
        5 => it.restore_snapshot().await,
        6 => it.restore_copy_of_earlier_process().await,
        7 => it.set_tail_aside().await,
        8 => it.replace_finished_records().await,
        9 => it.prefer_higher_epoch().await,
        _ => it.recover_only_replica().await,
    }
    start_all(&world).await;
    world.settle().await;
    checks::check_logs(&mut it.topic.client).await;
}

struct Story {
    world: Rc<World>,
    topic: PlacedTopic,
    /// The replicas in a random order.
    brokers: Vec<i32>,
    /// The end of the acknowledged records.
    end: i64,
}

impl Story {
    async fn keep_best_log(&mut self) {
        self.write().await;
        let commit = async |client: &mut Client| {
            let coordinator = consumer::find_coordinator(client).await?;
            (consumer::commit(client, coordinator, 0, self.end).await? == 0).then_some(())
        };
        self.topic.client.retry(commit).await;
        cut_power(&self.world, &self.brokers);
        start_together(&self.world, &self.brokers);
        let end_on = |id: &i32| intact_end(self.world.cluster.node(*id), &self.topic.dir_name);
        let best = self.brokers.iter().map(end_on).max().unwrap();
        self.world.settle().await;
        assert_eq!(
            self.offset(LATEST).await,
            best,
            "the best log was not elected"
        );
        self.write().await;
        let fetch = async |client: &mut Client| {
            let coordinator = consumer::find_coordinator(client).await?;
            consumer::committed_offset(client, coordinator, 0).await
        };
        let committed = self.topic.client.retry(fetch).await;
        assert!(
            [-1, best].contains(&committed),
            "a group goes on at {committed}, not at {best}"
        );
    }

    async fn switch_syncs_on(&mut self) {
        self.put_off_background_flushes();
        self.write().await;
        self.set_syncs(sim::one_in(2), "1").await;
        self.return_two().await;
        self.expect_all_records().await;
    }

    async fn switch_syncs_off(&mut self) {
        let is_for_all = sim::one_in(2);
        self.set_syncs(is_for_all, "1").await;
        self.write().await;
        self.set_syncs(is_for_all && sim::one_in(2), "1000").await;
        self.write().await;
        cut_power(&self.world, &self.brokers);
        start_all(&self.world).await;
        self.world.settle().await;
        if self.partition().unclean_elections.is_empty() {
            self.expect_all_records().await;
        }
    }

    async fn elect_on_request(&mut self) {
        self.leave_first_behind().await;
        start_together(&self.world, &self.brokers[..2]);
        self.elect_uncleanly(2).await;
        self.expect_all_records().await;
    }

    /// A replica that has missed the deletion may be in sync again, or be eligible.
    async fn delete_records(&mut self) {
        self.set_syncs(true, "1").await;
        self.write().await;
        let away = self.brokers[..sim::below(3)].to_vec();
        for id in &away {
            self.world.cluster.node(*id).stop().await;
        }
        let leader = self.partition().leader.0;
        let start = self.end - sim::pick(&[0, 1]);
        sleep_ms(100..=1000).await;
        let code = admin::request_deletion(&mut self.topic.client, leader, start).await;
        assert!(
            code == Some(0) || away.len() == 2,
            "the deletion got {code:?}"
        );
        if sim::one_in(2) {
            start_together(&self.world, &away);
            self.world.settle().await;
        }
        self.return_two().await;
        let found = self.offset(EARLIEST).await;
        assert!(
            found == start || code != Some(0),
            "deleted records have returned"
        );
    }

    async fn restore_snapshot(&mut self) {
        self.restore_first(false).await;
        start_together(&self.world, &self.brokers);
        self.world.settle().await;
        self.expect_all_records().await;
    }

    async fn restore_copy_of_earlier_process(&mut self) {
        self.restore_first(true).await;
        sleep_ms(10_000..=11_000).await;
        start_together(&self.world, &self.brokers[..1]);
        sleep_ms(5000..=6000).await;
        start_all(&self.world).await;
        self.world.settle().await;
        self.expect_all_records().await;
    }

    async fn set_tail_aside(&mut self) {
        let kept = self.leave_first_behind().await;
        start_together(&self.world, &self.brokers[..1]);
        self.elect_uncleanly(1).await;
        start_all(&self.world).await;
        self.world.settle().await;
        for id in &self.brokers[1..] {
            let offsets = stray_offsets(self.world.cluster.node(*id));
            assert_eq!(
                offsets,
                Vec::from_iter(kept..self.end),
                "node {id} has erased records"
            );
        }
    }

    async fn prefer_higher_epoch(&mut self) {
        let [leader, longer, newer] = [0, 1, 2].map(|it| self.brokers[it]);
        self.leave_first_behind().await;
        start_together(&self.world, &[leader]);
        self.elect_uncleanly(1).await;
        start_together(&self.world, &[newer]);
        let has_joined = || self.partition().isr.len() == 2;
        self.world.until("a second replica", has_joined).await;
        self.topic.write(1, 1).await;
        for id in [newer, leader] {
            self.world.cluster.node(id).kill();
            let has_left = || self.partition().isr.iter().all(|it| it.0 != id);
            self.world.until("a smaller ISR", has_left).await;
        }
        self.brokers.rotate_left(1);
        start_together(&self.world, &[longer, newer]);
        self.elect_uncleanly(2).await;
        assert_eq!(self.partition().leader.0, newer, "an older epoch has won");
    }

    async fn replace_finished_records(&mut self) {
        self.set_syncs(true, "1").await;
        self.set_syncs(false, "1000").await;
        share_worker::join(&mut self.topic.client).await;
        self.write().await;
        self.topic.client.retry(share_worker::accept_next).await;
        cut_power(&self.world, &self.brokers);
        start_together(&self.world, &self.brokers);
        self.world.settle().await;
        let kept = self.offset(LATEST).await;
        let finished = self.end;
        while self.end <= finished {
            self.write().await;
        }
        let next = self.topic.client.retry(share_worker::accept_next).await;
        assert!(
            next <= kept,
            "a share group goes on at {next}, not at {kept}"
        );
    }

    async fn recover_only_replica(&mut self) {
        self.set_syncs(false, sim::pick(&["1", "2"])).await;
        self.write().await;
        self.end = self.offset(LATEST).await;
        let node = self.world.cluster.node(self.brokers[0]).clone();
        node.kill();
        self.put_off_background_flushes();
        node.start();
        let flush_later = async {
            sleep_ms(0..=5000).await;
            node.host.does_maintenance_hang.set(false);
        };
        tokio::join!(self.expect_all_records(), flush_later);
    }

    /// Stops the first broker, writes, and kills the others. Returns the end of the first one's log.
    async fn leave_first_behind(&mut self) -> i64 {
        self.write().await;
        let kept = self.end;
        self.world.cluster.node(self.brokers[0]).stop().await;
        self.write().await;
        self.brokers[1..]
            .iter()
            .for_each(|id| self.world.cluster.node(*id).kill());
        kept
    }

    /// Cuts the power, and gives the first broker an earlier copy of its running disk.
    async fn restore_first(&mut self, has_restarted: bool) {
        self.set_syncs(true, "1").await;
        self.write().await;
        let node = self.world.cluster.node(self.brokers[0]).clone();
        let copy = node.host.copy_disk();
        if has_restarted {
            node.kill_or_stop().await;
            node.start();
            self.world.settle().await;
        }
        self.write().await;
        cut_power(&self.world, &self.brokers);
        node.replace_disk(Some(&copy));
    }

    async fn return_two(&self) {
        cut_power(&self.world, &self.brokers);
        let returning = &sim::shuffled(self.brokers.clone())[..2];
        start_together(&self.world, returning);
        expect_service(&self.world, returning, &[(TOPIC, 0)]).await;
    }

    /// Asks for an election once so many brokers have started.
    async fn elect_uncleanly(&mut self, started: usize) {
        let running = &self.brokers[..started];
        let have_started = || running.iter().all(|id| self.world.is_active(*id));
        self.world.until("the start of brokers", have_started).await;
        while !running.contains(&self.partition().leader.0) {
            admin::elect_uncleanly(&mut self.topic.client, TOPIC, 0).await;
            sleep_ms(100..=500).await;
        }
    }

    async fn set_syncs(&mut self, is_for_all: bool, records: &str) {
        if is_for_all {
            let set = async |client: &mut Client| {
                let voter = client.world.controller();
                admin::set_option(client, voter, &Resource::all_brokers(), (SYNC_ALL, records))
                    .await
            };
            self.topic.client.retry(set).await;
        } else {
            self.topic.set_option(("flush.messages", records)).await;
        }
        self.world.settle().await;
        sleep_ms(50..=500).await;
    }

    fn put_off_background_flushes(&self) {
        for id in &self.brokers {
            self.world
                .cluster
                .node(*id)
                .host
                .does_maintenance_hang
                .set(true);
        }
    }

    async fn write(&mut self) {
        for _ in 0..2 + sim::below(5) {
            self.end = self.topic.send(self.topic.request(1)).await + 1;
        }
    }

    async fn expect_all_records(&mut self) {
        let end = self.offset(LATEST).await;
        assert!(
            end >= self.end,
            "lost record: the end went back from {} to {end}",
            self.end
        );
    }

    async fn offset(&mut self, timestamp: i64) -> i64 {
        let topic = ListOffsetsTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![
                ListOffsetsPartition::default().with_timestamp(timestamp),
            ]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let request = UpToKafka41(request);
        let list = async |client: &mut Client| {
            let leader = client.leader(0).await?;
            let found = &client.call(leader, &request).await?.topics[0].partitions[0];
            (found.error_code == 0).then_some(found.offset)
        };
        self.topic.client.retry(list).await
    }

    fn partition(&self) -> Partition {
        Partition::clone(self.world.image().partition(TOPIC, 0).unwrap())
    }
}
