//! Measures what grows with the number of partitions, on three nodes and on one.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io};

use kafka_protocol::messages::{ElectLeadersRequest, MetadataRequest};
use protocol_tests::cluster::Cluster;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::invalid;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::{
    allow_many_files, open_file_count, resident_bytes, wait_until_quiet,
};
use protocol_tests::topics::{create_request, delete_topic};
use protocol_tests::wait::pause;
use protocol_tests::wire::Connection;

use super::cluster::{TOPIC_OPTIONS, pids, total_cpu_time};
use super::{Cell, Figure, Goal, Measurement, NOT_BARNABAS, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::load::partitions::write_to_each;

pub(super) const CLUSTER: Cell = Cell {
    name: "partitions-10k",
    title: "three nodes, 100 topics of 100 partitions",
    figures: &[
        Figure::new("create_s", "creation until each has a record", "s").goal(Goal::AtMost(5.0)),
        Figure::new("kill_s", "all writable after `kill -9`", "s").goal(Goal::AtMost(2.0)),
        Figure::new("stop_s", "orderly stop of a node", "s").goal(Goal::AtMost(3.0)),
        Figure::new("idle_percent", "idle CPU", "% of a core").goal(Goal::AtMost(1.0)),
        Figure::new("request_us", "CPU of a request", "µs"),
        Figure::new("request_ratio", "the same", TIMES_FEW).goal(Goal::AtMost(1.1)),
        Figure::new("topic_ms", "CPU to create and delete a topic", "ms"),
        Figure::new("topic_ratio", "the same", TIMES_FEW).goal(Goal::AtMost(1.25)),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: NOT_BARNABAS,
    once: &[ContestantKind::Earlier],
    run: |contestant| measure_cluster(contestant),
    ..Cell::COMMON
};

pub(super) const NODE: Cell = Cell {
    name: "partitions-100k",
    title: "one node, 100 topics of 1,000 partitions",
    figures: &[
        Figure::new("create_s", "creation until each has a record", "s"),
        Figure::new("descriptors", "open", "descriptors").goal(Goal::AtMost(20_000.0)),
        Figure::new("mib", "memory", "MiB"),
        Figure::new("stop_s", "orderly stop", "s"),
        Figure::new("start_s", "start until each has another record", "s"),
    ],
    once: &ContestantKind::ALL,
    run: |contestant| measure_node(contestant),
    ..CLUSTER
};

const TIMES_FEW: &str = "× that with 1,000 partitions";
const LIMIT: Duration = Duration::from_secs(90);

/// How long nodes may take to become idle, and how long their CPU time is then measured.
const SETTLED: Duration = Duration::from_secs(3);
const WATCHED: Duration = Duration::from_secs(5);

/// The clusters with many and with few partitions take this many turns.
const TURNS: u32 = 3;
const REQUESTS_PER_TURN: u32 = 1000;
const TOPICS_PER_TURN: u32 = 5;

/// A running cluster whose partitions each have a record.
struct FilledCluster {
    nodes: Cluster,
    targets: Vec<TopicIdPartition>,
    /// The time from the first CreateTopics request to the last acknowledgement.
    creation: Duration,
    /// The directory that takes the log directories at the end.
    leftovers: PathBuf,
}

fn measure_cluster(contestant: &Contestant) -> io::Result<Measurement> {
    allow_many_files()?;
    let mut many = FilledCluster::start(contestant, contestant.prepare_cluster(3), 100, 100)?;
    let few = FilledCluster::start(contestant, contestant.prepare_cluster(3), 10, 100)?;
    wait_until_quiet(&pids(&many.nodes), SETTLED)?;
    let (request, request_ratio) = compare(&many, &few, FilledCluster::send_requests)?;
    let idle = many.measure_cpu_time(|_| {
        pause(WATCHED);
        Ok(())
    })?;
    let (topic, topic_ratio) = compare(&many, &few, FilledCluster::create_and_delete_topics)?;
    drop(few);
    let cpu = total_cpu_time(&many.nodes)?;

    let (stopped, _) = many.other_node_and_active_controller();
    let stop = measure_time(|| many.nodes.stop(stopped));
    many.nodes.start_all();
    many.restore_leaders();
    wait_until_quiet(&pids(&many.nodes), SETTLED)?;

    let (killed, active) = many.other_node_and_active_controller();
    let began = Instant::now();
    many.nodes.kill(killed);
    write_to_each(many.nodes.node(active).port(), &many.targets, LIMIT)?;
    let figures = vec![
        ("kill_s", began.elapsed().as_secs_f64()),
        ("create_s", many.creation.as_secs_f64()),
        ("stop_s", stop),
        ("idle_percent", 100.0 * idle.div_duration_f64(WATCHED)),
        ("request_us", request * 1e6 / f64::from(REQUESTS_PER_TURN)),
        ("request_ratio", request_ratio),
        ("topic_ms", topic * 1e3 / f64::from(TOPICS_PER_TURN)),
        ("topic_ratio", topic_ratio),
    ];
    Ok(Measurement { cpu, figures })
}

fn measure_node(contestant: &Contestant) -> io::Result<Measurement> {
    let mut nodes = contestant.prepare_cluster(1);
    nodes.node_mut(1).run_under(&["prlimit", "--nofile=20000"]);
    let mut filled = FilledCluster::start(contestant, nodes, 100, 1000)?;
    let pid = filled.nodes.node(1).process().pid();
    let mut figures = vec![
        ("create_s", filled.creation.as_secs_f64()),
        ("descriptors", open_file_count(pid)? as f64),
        ("mib", resident_bytes(pid)? as f64 / f64::from(1 << 20)),
    ];
    let cpu = total_cpu_time(&filled.nodes)?;
    figures.push(("stop_s", measure_time(|| filled.nodes.stop(1))));
    let began = Instant::now();
    filled.nodes.start_all();
    write_to_each(filled.nodes.node(1).port(), &filled.targets, LIMIT)?;
    figures.push(("start_s", began.elapsed().as_secs_f64()));
    Ok(Measurement { cpu, figures })
}

fn measure_time(work: impl FnOnce()) -> f64 {
    let began = Instant::now();
    work();
    began.elapsed().as_secs_f64()
}

/// Returns the CPU seconds of a turn of `work` in the large cluster, and their ratio to the small one.
fn compare(
    many: &FilledCluster,
    few: &FilledCluster,
    work: fn(&FilledCluster) -> io::Result<()>,
) -> io::Result<(f64, f64)> {
    let mut of_many = Duration::ZERO;
    let mut of_few = Duration::ZERO;
    for _ in 0..TURNS {
        of_few += few.measure_cpu_time(work)?;
        of_many += many.measure_cpu_time(work)?;
    }
    let each = (of_many / TURNS).as_secs_f64();
    Ok((each, of_many.div_duration_f64(of_few)))
}

impl FilledCluster {
    fn start(
        contestant: &Contestant,
        mut nodes: Cluster,
        topics: usize,
        partitions: i32,
    ) -> io::Result<Self> {
        // The files of earlier samples must not be written during this one.
        nix::unistd::sync();
        nodes.start_all();
        let began = Instant::now();
        let mut targets = Vec::new();
        for number in 0..topics {
            targets.extend(create_topic(
                &nodes,
                &format!("topic-{number}"),
                partitions,
            )?);
            if began.elapsed() > LIMIT {
                return Err(invalid(format!("only {number} topics within {LIMIT:?}")));
            }
        }
        write_to_each(nodes.node(1).port(), &targets, LIMIT)?;
        Ok(Self {
            creation: began.elapsed(),
            nodes,
            targets,
            leftovers: contestant.new_directory_for_leftovers()?,
        })
    }

    fn measure_cpu_time(&self, work: fn(&Self) -> io::Result<()>) -> io::Result<Duration> {
        let before = total_cpu_time(&self.nodes)?;
        work(self)?;
        Ok(total_cpu_time(&self.nodes)? - before)
    }

    /// Sends requests of 1 KiB with `acks=all` to one partition, one after the other.
    fn send_requests(&self) -> io::Result<()> {
        let partitions = self.nodes.partitions_at(1, "topic-0");
        let leader = partitions.ok_or_else(|| invalid("a topic is gone"))?[0].leader;
        let port = self.nodes.node(leader).port();
        let mut load = ProduceLoad::new(port, vec![self.targets[0]], Batch::new(1 << 10, 1));
        load.acks = -1;
        produce::run(&load.with_requests(REQUESTS_PER_TURN.into(), 1)).map(drop)
    }

    /// Creates topics of one partition, writes to them and deletes them, one after the other.
    fn create_and_delete_topics(&self) -> io::Result<()> {
        let node = self.nodes.node(1);
        for _ in 0..TOPICS_PER_TURN {
            let targets = create_topic(&self.nodes, "brief", 1)?;
            write_to_each(node.port(), &targets, LIMIT)?;
            delete_topic(&mut Connection::open(node), "brief");
        }
        wait_until_quiet(&pids(&self.nodes), Duration::from_millis(500))
    }

    fn other_node_and_active_controller(&self) -> (i32, i32) {
        let active = self.nodes.active_controller();
        (active % 3 + 1, active)
    }

    /// Waits until all replicas are in sync, and each node leads a third of the partitions again.
    fn restore_leaders(&self) {
        let election = ElectLeadersRequest::default().with_topic_partitions(None);
        let metadata = MetadataRequest::default().with_topics(None);
        self.nodes.wait_until("the preferred replicas lead", || {
            let Some(response) = self.nodes.try_call(1, 12, &metadata) else {
                return false;
            };
            let mut rows = response.topics.iter().flat_map(|topic| &topic.partitions);
            if rows.clone().any(|row| row.isr_nodes.len() < 3) {
                pause(Duration::from_millis(100));
                return false;
            }
            self.nodes.try_call(1, 2, &election);
            rows.all(|row| row.leader_id == row.replica_nodes[0])
        });
    }
}

/// The files stay until the end of the run: their removal would keep the file system busy, and ext4
/// without a journal creates files more slowly while it avoids recently freed inodes.
impl Drop for FilledCluster {
    fn drop(&mut self) {
        for id in self.nodes.ids() {
            if self.nodes.node(id).is_alive() {
                self.nodes.kill(id);
            }
            // After a failure, the node removes its directory itself.
            let _ = fs::rename(
                self.nodes.node(id).log_dir(),
                self.leftovers.join(id.to_string()),
            );
        }
    }
}

/// Creates a topic with a replica on each node, and does not wait for its leaders.
fn create_topic(nodes: &Cluster, name: &str, partitions: i32) -> io::Result<Vec<TopicIdPartition>> {
    let replicas = i16::try_from(nodes.ids().len()).map_err(invalid)?;
    let options = if replicas > 1 { TOPIC_OPTIONS } else { &[] };
    let mut request = create_request(name, partitions, options).with_timeout_ms(60_000);
    request.topics[0].replication_factor = replicas;
    let response = Connection::open(nodes.node(1)).try_call(7, &request)?;
    let code = response.topics[0].error_code;
    let topic = response.topics[0].topic_id;
    if code != 0 {
        return Err(invalid(format!("error code {code} for CreateTopics")));
    }
    let target = |partition| TopicIdPartition { topic, partition };
    Ok((0..partitions).map(target).collect())
}
