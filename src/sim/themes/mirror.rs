//! Two sites. The applications move from the first to the second and back, each time as planned or
//! after a disaster, and the site that they leave becomes the copy.

use std::cell::Cell;
use std::rc::Rc;

use futures_util::future::{join_all, join4};

use super::steps::{sleep_ms, start_together, stir_clients};
use super::{ONE_CONTROLLER, THREE};
use crate::client::Client;
use crate::cluster::{AllowedCrashes, Layout, REPLICATION_FACTOR};
use crate::mirrors::{self, Mirrors, Tails};
use crate::site::{CONSUMED, Site, WRITTEN, set_aside_on};
use crate::site_reader::{Content, SiteReader};
use crate::tiered_topic::poll;
use crate::world::{PROGRESS_TIMEOUT, World, complete_within};
use crate::{admin, checks, producer};
use barnabas_base::logging::info;
use barnabas_os::sim::host::Crash;
use barnabas_os::sim::net::{self, Link};
use barnabas_os::sim::process::Process;
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::themes::mirror";

pub(super) const LAYOUTS: &[Layout] = &[THREE, ONE_CONTROLLER, ONE_CONTROLLER];

/// The first hosts of the mirrors to the second site, of those back, and of the last ones.
const MIRROR_HOSTS: [u8; 3] = [21, 23, 25];

/// A source and its copy.
struct Pair {
    source: Rc<Site>,
    copy: Rc<Site>,
    mirrors: Mirrors,
}

pub(super) async fn run(client: Client) {
    let world = &client.world;
    let second = world.add_second_site(world.cluster.random_second_site(LAYOUTS));
    second.cluster.nodes.iter().for_each(|node| node.start());
    admin::create_workload_topics(Client::new(world)).await;
    second.settle().await;
    world.tolerate_everything();
    second.tolerate_everything();

    // The copies may be created while a broker of their site is away.
    let absent = sim::one_in(4).then(|| second.cluster.node(sim::pick(&second.cluster.brokers())));
    if let Some(node) = absent {
        node.stop().await;
    }
    let mut pair = Pair::start(&Site::new(world), &Site::new(&second), MIRROR_HOSTS[0]);
    pair.source.start_applications();
    if let Some(node) = absent {
        sleep_ms(0..=1000).await;
        node.start();
    }
    // The mirrors of the opposite direction, which an operator may forget to stop.
    let mut forgotten = Vec::new();
    for first_host in &MIRROR_HOSTS[1..] {
        let summary = Box::pin(pair.exchange_roles()).await;
        world.history.borrow_mut().promotions.push(summary);
        let reversed = Pair::start(&pair.copy, &pair.source, *first_host);
        forgotten.clear();
        forgotten.extend(sim::one_in(4).then_some(pair.mirrors));
        pair = reversed;
    }
    pair.source.stop_applications().await;
    pair.wait_until_caught_up().await;
    pair.check_equal().await;
    checks::check_metadata(Client::new(&second)).await;
}

impl Pair {
    fn start(source: &Rc<Site>, copy: &Rc<Site>, first_host: u8) -> Self {
        Self {
            source: source.clone(),
            copy: copy.clone(),
            mirrors: Mirrors::start(source, copy, first_host),
        }
    }

    /// Moves the applications to the copy, and turns the source into its copy. Returns a summary.
    async fn exchange_roles(&self) -> String {
        let disaster = sim::one_in(2).then(|| sim::pick(&[Crash::Kill, Crash::PowerLoss]));
        info!(?disaster, "the applications will move");
        let mut readers = WRITTEN.map(|it| SiteReader::new(&self.copy.world, it));
        tokio::select! {
            biased;
            _ = join_all(readers.iter_mut().map(follow)) => {}
            () = self.watch_group() => {}
            () = Box::pin(self.work_until_the_move(disaster)) => {}
        }
        if disaster.is_none() {
            Box::pin(self.move_as_planned()).await;
        } else {
            let promotion = mirrors::promote_with_loss(&self.copy);
            self.with_faults_at(&[&self.copy], promotion).await;
        }
        let promoted = Promoted::now(&self.copy).await;
        self.inherit_group().await;
        self.copy.start_applications();

        self.revive_source().await;
        // A source that has lost records is no longer the log that was copied.
        let is_synced = self.source.world.cluster.crashes == AllowedCrashes::All;
        let is_intact = is_synced || disaster != Some(Crash::PowerLoss);
        for reader in readers.iter().filter(|_| is_intact) {
            let check = reader.check_is_prefix_of(&self.source.world);
            complete_within(PROGRESS_TIMEOUT, "the copied records at the source", check).await;
        }
        // The mirrors still run, and find records at the source that the promoted site lacks.
        sleep_ms(0..=1000).await;
        let tails = Box::pin(self.reverse(&promoted)).await;
        let set_aside: i64 = tails.values().map(|it| it.end - it.start).sum();
        let kind = disaster.map_or_else(|| "planned".to_owned(), |it| format!("{it:?}"));
        format!("{kind} with {set_aside} set aside")
    }

    /// Ends with stopped applications, or with the loss of the source.
    async fn work_until_the_move(&self, disaster: Option<Crash>) {
        let sites = [&*self.source, &*self.copy];
        self.with_faults(&sites, sleep_ms(500..=3000)).await;
        // A topic that has no copy yet cannot be promoted.
        poll("the copies of the topics", || self.are_topics_linked()).await;
        if let Some(crash) = disaster {
            return self.lose_source(crash).await;
        }
        self.source.stop_applications().await;
        if sim::one_in(2) {
            self.wait_until_caught_up().await;
        }
    }

    fn are_topics_linked(&self) -> bool {
        let image = self.copy.world.image();
        let mut ids = WRITTEN.iter().map(|it| image.topics.topic_id(it.0));
        ids.all(|id| id.is_some_and(|id| image.mirror_link(id).is_some()))
    }

    /// Checks the offset of the group at the copy again and again.
    async fn watch_group(&self) {
        loop {
            self.checked_group_offset().await;
            sleep_ms(0..=600).await;
        }
    }

    async fn checked_group_offset(&self) -> i64 {
        let offset = self.copy.committed_offset().await;
        let consumed_end = self.source.consumed_end.get();
        let consumed_end = consumed_end.max(self.copy.consumed_end.get());
        assert!(
            offset <= consumed_end,
            "skipped records: the copy has the offset {offset}, but the group has read {consumed_end}"
        );
        let logs = self.copy.replica_logs(CONSUMED);
        let holders = logs.iter().filter(|it| it.contains_key(&(offset - 1)));
        assert!(
            offset <= 0 || holders.count() >= 2,
            "skipped records: the offset {offset} of the group is beyond the end of the copy"
        );
        offset
    }

    async fn inherit_group(&self) {
        let offset = self.checked_group_offset().await;
        self.copy.consumed_end.update(|it| it.max(offset));
    }

    async fn move_as_planned(&self) {
        let promotion = mirrors::promote_as_planned(&self.source, &self.copy);
        self.with_faults_at(&[&self.source, &self.copy], promotion)
            .await;
        for partition in WRITTEN {
            assert!(
                self.copy.log(partition) == self.source.log(partition),
                "lost record: a planned move leaves {partition:?} with the end {}, and not {}",
                self.copy.end(partition),
                self.source.end(partition)
            );
        }
        let original = self.source.committed_offset().await;
        let copied = self.copy.committed_offset().await;
        assert!(
            copied >= original,
            "lost commit: a planned move leaves the group at {copied}, and not at {original}"
        );
        self.check_equal().await;
        if sim::one_in(2) {
            info!("a producer that was overlooked writes to the former source");
            producer::run(Client::new(&self.source.world), CONSUMED.1, -1).await;
        }
    }

    /// The source often goes on for a moment after the mirrors have lost it.
    async fn lose_source(&self, crash: Crash) {
        let world = &self.source.world;
        if !sim::one_in(3) {
            for mirror in self.mirrors.processes() {
                set_links(&mirror, world, Link::CUT);
            }
        }
        for _ in 0..=sim::below(4) {
            sleep_ms(0..=200).await;
            stir_clients(world).await;
        }
        info!(?crash, "the source is lost");
        for node in &world.cluster.nodes {
            node.process().crash(crash);
        }
        self.source.kill_applications();
    }

    async fn revive_source(&self) {
        let world = &self.source.world;
        for mirror in self.mirrors.processes() {
            set_links(&mirror, world, Link::HEALTHY);
        }
        start_together(world, &world.cluster.ids());
        world.settle().await;
    }

    /// Checks that the former source names and keeps exactly the records that the promoted site lacks.
    async fn reverse(&self, promoted: &Promoted) -> Tails {
        self.source.world.settle().await;
        let former_logs = WRITTEN.map(|it| self.source.log(it));
        let reversal = mirrors::reverse(&self.copy, &self.source);
        let tails = self
            .with_faults_at(&[&self.source, &self.copy], reversal)
            .await;
        promoted.check_no_copy_follows(&self.copy, &former_logs);
        for (nth, partition) in WRITTEN.into_iter().enumerate() {
            let former = &former_logs[nth];
            let pairs = former.iter().zip(&promoted.logs[nth]);
            let (common, lost) = former.split_at(pairs.take_while(|(a, b)| a == b).count());
            let fork = common.last().map_or(0, |it| it.next_offset);
            let end = lost.last().map_or(fork, |it| it.next_offset);
            let named = tails.get(&(partition.0.to_owned(), partition.1));
            let named = named.cloned().unwrap_or(fork..fork);
            // The timeout of a transaction may have added a marker since the log was read.
            assert!(
                named.start == fork && named.end >= end,
                "wrong tail: {partition:?} gives up {fork}..{end}, but the reversal names {named:?}"
            );
            let is_kept_on = |node| {
                let set_aside = set_aside_on(node, partition);
                lost.iter().all(|it| set_aside.contains(it))
            };
            let is_kept = || self.source.replicas(partition).into_iter().any(is_kept_on);
            poll("the records that are set aside", is_kept).await;
            if partition == CONSUMED {
                self.source.consumed_end.update(|it| it.min(fork));
            }
        }
        tails
    }

    /// The applications must have stopped.
    async fn wait_until_caught_up(&self) {
        let caught_up = async {
            while !self.has_caught_up().await {
                sleep_ms(100..=100).await;
            }
        };
        complete_within(PROGRESS_TIMEOUT, "a mirror that catches up", caught_up).await;
    }

    async fn has_caught_up(&self) -> bool {
        let has_offset = self.checked_group_offset().await >= self.source.committed_offset().await;
        self.source.world.settle().await;
        self.copy.world.settle().await;
        has_offset
            && WRITTEN
                .iter()
                .all(|it| self.copy.end(*it) >= self.source.end(*it))
    }

    /// Checks that consumers get the same at both sites, and that all replicas agree.
    async fn check_equal(&self) {
        for partition in WRITTEN {
            let mut reader = SiteReader::new(&self.copy.world, partition);
            let check = async {
                reader.read_to(self.source.end(partition)).await;
                reader.check_is_prefix_of(&self.source.world).await;
            };
            complete_within(PROGRESS_TIMEOUT, "all records at both sites", check).await;
            for site in [&self.source, &self.copy] {
                let replicas = site.replicas(partition).len();
                assert_eq!(
                    replicas, REPLICATION_FACTOR,
                    "a replica is missing: of {partition:?}"
                );
                let agree = || site.replica_logs(partition).is_sorted_by(|a, b| a == b);
                poll("replicas that agree", agree).await;
            }
        }
    }

    /// Runs a command of the operator, in half of the seeds during faults.
    async fn with_faults_at<T>(&self, sites: &[&Site], command: impl Future<Output = T>) -> T {
        let command = complete_within(PROGRESS_TIMEOUT, "a command of the operator", command);
        if sim::one_in(2) {
            return self.with_faults(sites, command).await;
        }
        let result = command.await;
        join_all(sites.iter().map(|it| it.world.settle())).await;
        result
    }

    /// Breaks the mirrors and these sites for at most 3 s of `work`. Returns when all is repaired.
    async fn with_faults<T>(&self, sites: &[&Site], work: impl Future<Output = T>) -> T {
        let end = clock::now() + sim::millis(3000..=3000);
        let is_done = Cell::new(false);
        let goes_on = || !is_done.get() && clock::now() < end;
        let work = async {
            let result = work.await;
            is_done.set(true);
            result
        };
        let break_nodes = sites.iter().map(async |site| {
            while goes_on() {
                break_node(&site.world).await;
            }
        });
        let break_mirrors = async {
            while goes_on() {
                self.break_mirror(sim::pick(sites)).await;
            }
        };
        let keep_busy = async {
            while goes_on() {
                sleep_ms(0..=400).await;
                self.source.world.fault_is_near.notify_waiters();
            }
        };
        let all = join4(work, join_all(break_nodes), break_mirrors, keep_busy);
        let (result, ..) = Box::pin(all).await;
        join_all(sites.iter().map(|it| it.world.settle())).await;
        result
    }

    async fn break_mirror(&self, site: &Site) {
        sleep_ms(0..=800).await;
        stir_clients(&self.source.world).await;
        sleep_ms(0..=20).await;
        let mirror = sim::pick(&self.mirrors.processes());
        let host = mirror.host.id;
        match sim::below(5) {
            0 | 1 => {
                let crash = sim::pick(&[Crash::Kill, Crash::Kill, Crash::PowerLoss]);
                info!(host, ?crash, "a mirror ends");
                mirror.crash(crash);
                sleep_ms(0..=300).await;
                self.mirrors.restart_ended();
            }
            2 => {
                info!(host, "a mirror is frozen");
                mirror.freeze();
                outlast_some_timeouts().await;
                mirror.resume();
            }
            3 => {
                info!(host, nodes = ?site.world.cluster.ids(), "a mirror is cut off");
                set_links(&mirror, &site.world, Link::CUT);
                outlast_some_timeouts().await;
                set_links(&mirror, &site.world, Link::HEALTHY);
            }
            _ => {
                info!(host, "the connections of a mirror are reset");
                net::reset_connections(mirror.host.ip());
            }
        }
    }
}

/// A site right after its promotion.
struct Promoted {
    time_ms: i64,
    logs: [Vec<Content>; WRITTEN.len()],
}

impl Promoted {
    /// Also checks that no transaction is left open.
    async fn now(site: &Site) -> Self {
        let promoted = Self {
            time_ms: clock::wall_ms(),
            logs: WRITTEN.map(|it| site.log(it)),
        };
        for partition in WRITTEN {
            let mut reader = SiteReader::new(&site.world, partition);
            let read = reader.read_to(site.end(partition));
            complete_within(PROGRESS_TIMEOUT, "the end of a promoted log", read).await;
        }
        promoted
    }

    /// Checks that the site has kept its records, and has since got only new ones of its own.
    fn check_no_copy_follows(&self, site: &Site, former_logs: &[Vec<Content>]) {
        for (nth, partition) in WRITTEN.into_iter().enumerate() {
            let log = site.log(partition);
            let later = log.strip_prefix(&self.logs[nth][..]);
            let later = later.unwrap_or_else(|| panic!("lost record: {partition:?} has changed"));
            let is_copy =
                |it: &&Content| it.timestamp < self.time_ms || former_logs[nth].contains(it);
            let copied = later.iter().find(is_copy).map(|it| it.offset);
            assert_eq!(
                copied, None,
                "late copy: a mirror has written to {partition:?}"
            );
        }
    }
}

async fn follow(reader: &mut SiteReader) {
    loop {
        reader.read().await;
    }
}

/// Takes one node away for a moment, mostly the leader of a partition.
async fn break_node(world: &World) {
    sleep_ms(0..=1500).await;
    let cluster = &world.cluster;
    let (topic, index) = sim::pick(world.busy_partitions);
    let leader = world.image().partition(topic, index).map(|it| it.leader.0);
    let leader = leader.filter(|id| *id >= 0 && !sim::one_in(4));
    let id = leader.unwrap_or_else(|| sim::pick(&cluster.ids()));
    let node = cluster.node(id);
    stir_clients(world).await;
    match sim::below(4) {
        0 => {
            info!("node {id} is frozen");
            node.process().freeze();
            outlast_some_timeouts().await;
            node.process().resume();
        }
        // Clients and mirrors still reach the node, which may remain a leader in its own eyes.
        1 => {
            cluster.set_links(&[id], &cluster.ids(), Link::CUT);
            outlast_some_timeouts().await;
            cluster.repair_links();
        }
        _ => {
            node.kill_or_stop().await;
            sleep_ms(0..=300).await;
            node.start();
        }
    }
}

async fn outlast_some_timeouts() {
    sleep_ms(sim::pick(&[0..=300, 1500..=3000])).await;
}

fn set_links(mirror: &Process, site: &World, link: Link) {
    for node in &site.cluster.nodes {
        net::set_link(mirror.host.ip(), node.host.ip(), link);
        net::set_link(node.host.ip(), mirror.host.ip(), link);
    }
}
