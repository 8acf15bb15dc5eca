//! Reports to coordinators which records their consumers have found deleted, so that a commit
//! across such a gap counts as a loss.
//!
//! A *miss* is a read below the log start offset. Only the leader sees it, and a Fetch request names
//! no group. So the leader sends the miss with the client id to all brokers, and each of them
//! passes it to the commits of that client. Nothing is sent while no consumer misses records, apart
//! from one check of the offsets at which a member starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::group::requests::{CommitOffsets, FetchedTopic, FindStarts};
use crate::group_coordinator::GroupCoordinator;
use crate::leaders::{ImageSource, LeaderConnections};
use crate::miss_table::{Committer, MissTable};
use barnabas_base::{NodeId, TopicPartition};
use barnabas_client::{ConnectionPool, NodeConnector, UpToKafka41};
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::tags::{self, READ_REPORT};
use barnabas_protocol::unread::{Miss, ReadPosition, ReadReport};
use barnabas_replica::manager::ReplicaManager;

/// How long a report may take. A broker that does not get it counts no loss.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The most checks of starting members that run at once. Further ones are left out.
const CHECKS_MAX: usize = 256;

/// A client that reads records, with its group if that is known.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub client_id: &'a str,
    pub group: Option<&'a str>,
}

impl Reader<'_> {
    fn empty_report(self) -> ReadReport {
        ReadReport {
            client_id: self.client_id.into(),
            group: self.group.map(Arc::from),
            ..ReadReport::default()
        }
    }
}

/// The misses of a cluster's consumers, as one broker knows them.
pub struct Misses {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    brokers: LeaderConnections,
    tasks: Tasks,
    checks: Arc<Semaphore>,
    table: Mutex<MissTable>,
    /// Whether the table has entries. It spares commits the lock.
    is_used: AtomicBool,
}

impl Misses {
    pub fn new(
        node: NodeId,
        replicas: Arc<ReplicaManager>,
        connector: NodeConnector,
        image: ImageSource,
        tasks: Tasks,
    ) -> Self {
        let pool = ConnectionPool::new(connector, format!("broker-{node}-misses"));
        Self {
            node,
            replicas,
            brokers: LeaderConnections::new(pool, image, TIMEOUT),
            tasks,
            checks: Arc::new(Semaphore::new(CHECKS_MAX)),
            table: Mutex::default(),
            is_used: AtomicBool::new(false),
        }
    }

    /// Finds the misses among the positions in partitions that this broker leads, and returns when
    /// all brokers have them. The consumer must not learn of a miss earlier, or its next commit
    /// could arrive before the report.
    pub async fn report(&self, reader: Reader<'_>, positions: Vec<ReadPosition>) {
        let misses = positions.into_iter().filter_map(|it| self.miss_at(it));
        let mut report = reader.empty_report();
        report.misses = self.remember(reader, misses.collect());
        if report.misses.is_empty() {
            return;
        }
        let image = (self.brokers.image)();
        let others = image.alive_brokers().filter(|it| it.id != self.node);
        join_all(others.map(|it| self.send(it.id, &report))).await;
    }

    /// Handles the report of another broker.
    pub async fn receive(&self, report: ReadReport) {
        let reader = Reader {
            client_id: &report.client_id,
            group: report.group.as_deref(),
        };
        self.remember(reader, report.misses);
        self.report(reader, report.starts).await;
    }

    /// Has the leaders check, in the background, the offsets that a client has fetched for its
    /// group. Some libraries compare such an offset with the log start themselves, and skip the gap
    /// without a Fetch request that could fail. For the others, the check names the group.
    pub fn check_starts(
        self: &Arc<Self>,
        groups: &Arc<GroupCoordinator>,
        reader: Reader<'_>,
        fetched: &[FetchedTopic],
    ) {
        let (partitions, offsets): (Vec<_>, Vec<_>) = fetched.iter().flat_map(committed).unzip();
        let Some(group) = reader.group.filter(|_| !partitions.is_empty()) else {
            return;
        };
        let Ok(permit) = self.checks.clone().try_acquire_owned() else {
            return;
        };
        let request = FindStarts {
            group: group.into(),
            client_id: reader.client_id.into(),
            partitions,
        };
        let misses = self.clone();
        let groups = groups.clone();
        self.tasks.spawn_until_stopped("check starts", async move {
            misses.find_and_check(&groups, request, offsets).await;
            drop(permit);
        });
    }

    /// `offsets` has the fetched offset of each partition in the request.
    async fn find_and_check(
        &self,
        groups: &GroupCoordinator,
        request: FindStarts,
        offsets: Vec<i64>,
    ) {
        let are_starts = groups.send(&request.group, request.clone()).await;
        let fetched = request.partitions.iter().zip(offsets);
        let starts = fetched
            .zip(are_starts.unwrap_or_default())
            .filter(|it| it.1);
        let by_leader = self.by_leader(starts.map(|it| it.0));
        let reader = Reader {
            client_id: &request.client_id,
            group: Some(&request.group),
        };
        join_all(
            by_leader
                .into_iter()
                .map(|(leader, starts)| self.check_at(leader, reader, starts)),
        )
        .await;
    }

    async fn check_at(&self, leader: NodeId, reader: Reader<'_>, starts: Vec<ReadPosition>) {
        if leader == self.node {
            return self.report(reader, starts).await;
        }
        let mut report = reader.empty_report();
        report.starts = starts;
        self.send(leader, &report).await;
    }

    /// Adds the misses of the committing client to each partition of a commit. A transaction
    /// commits for a consumer with another client id, so it gets the misses of all clients.
    pub fn add_to(&self, commit: &mut CommitOffsets, client_id: &str) {
        if !self.is_used.load(Ordering::Acquire) {
            return;
        }
        let committer = Committer::new(
            &commit.group,
            commit.producer.is_none().then_some(client_id),
        );
        let now = clock::now();
        let mut table = self.table.lock();
        if table.clear_if_expired(now) {
            self.is_used.store(false, Ordering::Release);
        }
        for topic in &mut commit.topics {
            for it in &mut topic.partitions {
                it.gaps = table.gaps((topic.id, it.partition), committer, now);
            }
        }
    }

    /// Stores misses, and returns those that are new.
    fn remember(&self, reader: Reader<'_>, mut misses: Vec<Miss>) -> Vec<Miss> {
        if !misses.is_empty() {
            let now = clock::now();
            let mut table = self.table.lock();
            misses.retain(|it| table.insert(reader, it, now));
            self.is_used.store(true, Ordering::Release);
        }
        misses
    }

    /// Only the leader's log counts: a consumer that misses records on a follower asks it next.
    fn miss_at(&self, position: ReadPosition) -> Option<Miss> {
        let partition = self
            .replicas
            .partition(position.topic_id, position.partition)?;
        partition.check_leader(-1).ok()?;
        let offsets = partition.offsets();
        let log_start = offsets.log_start_offset;
        (0..log_start).contains(&position.offset).then_some(Miss {
            position,
            log_start,
            log_end: offsets.high_watermark,
        })
    }

    fn by_leader<'a>(
        &self,
        offsets: impl Iterator<Item = (&'a TopicPartition, i64)>,
    ) -> BTreeMap<NodeId, Vec<ReadPosition>> {
        let image = (self.brokers.image)();
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (name, offset) in offsets {
            if let Some(topic) = image.topics.topic_by_name(&name.topic)
                && let Some(partition) = topic.partitions.get(&name.partition)
            {
                by_leader
                    .entry(partition.leader)
                    .or_default()
                    .push(ReadPosition {
                        topic_id: topic.id,
                        partition: name.partition,
                        offset,
                    });
            }
        }
        by_leader
    }

    /// A ListOffsets request without topics carries the report, since Apache Kafka and earlier
    /// releases answer that without a complaint.
    async fn send(&self, broker: NodeId, report: &ReadReport) {
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_unknown_tagged_field(READ_REPORT, tags::encode(report));
        let request = UpToKafka41(request);
        let _ = clock::timeout(TIMEOUT, Box::pin(self.brokers.call(broker, &request))).await;
    }
}

/// The partitions of a topic that have an offset.
fn committed(topic: &FetchedTopic) -> impl Iterator<Item = (TopicPartition, i64)> {
    topic.partitions.iter().filter_map(|(index, fetched)| {
        let offset = fetched.as_ref().ok()?.offset;
        (offset >= 0).then(|| (TopicPartition::new(topic.name.clone(), *index), offset))
    })
}
