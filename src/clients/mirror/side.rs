//! The source or the target: the connections to a cluster, and what its metadata says.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use crate::problems::refused;
use barnabas_admin::records::FetchLimits;
use barnabas_admin::{Admin, Attempts, Outcome, Partition};
use barnabas_base::{TopicId, Uuid};
use barnabas_client::consumer::IsolationLevel;
use barnabas_client::consumer::search::Fetched;
use barnabas_client::{ClientError, Cluster, ClusterOptions, Connection, HostAndPort, Target};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::{LinkChange, MirroredTopic, Source};
use barnabas_protocol::records::copies::bytes_below;

/// A call is repeated for at most this long, so that one dead broker holds up little else.
const API_TIMEOUT: Duration = Duration::from_secs(12);
/// The most partitions whose last records one request asks for. The leader may need its disk for each.
pub(crate) const POSITIONS_PER_REQUEST: usize = 500;
/// The pause before a fetch is repeated that has brought none of its batches.
const DOWNLOAD_PAUSE: Duration = Duration::from_millis(50);
/// The limits for reading one batch of each of many partitions.
const PROBE_LIMITS: FetchLimits = FetchLimits {
    response_bytes: 8 << 20,
    partition_bytes: 256 << 10,
    wait_ms: 0,
};

pub(crate) struct Side {
    /// "the source" or "the target".
    pub(crate) name: &'static str,
    pub(crate) admin: Admin,
    /// The metadata as of the last [`Self::refresh`].
    pub(crate) layout: Layout,
    /// Requests the metadata, which the admin client returns without leader epochs.
    cluster: Cluster,
}

#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) cluster_id: String,
    pub(crate) brokers: BTreeMap<i32, HostAndPort>,
    pub(crate) topics: BTreeMap<String, TopicLayout>,
}

pub(crate) struct TopicLayout {
    pub(crate) id: TopicId,
    pub(crate) replicas: usize,
    /// The leader of each partition, by index. It is empty while the topic is being created.
    pub(crate) leaders: Vec<Leader>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) broker: Option<i32>,
    pub(crate) epoch: i32,
}

impl Leader {
    pub(crate) const UNKNOWN: Self = Self {
        broker: None,
        epoch: -1,
    };
}

impl Side {
    pub(crate) async fn source(options: &ClusterOptions) -> Result<Self, String> {
        Self::connect("the source", "--source-config", options).await
    }

    /// Connects, and fails unless the cluster can take copies.
    pub(crate) async fn target(options: &ClusterOptions) -> Result<Self, String> {
        let mut target = Self::connect("the target", "--command-config", options).await?;
        target.check_for_barnabas().await?;
        Ok(target)
    }

    /// `file_option` is the option of the command that names the client properties of this side.
    async fn connect(
        name: &'static str,
        file_option: &str,
        options: &ClusterOptions,
    ) -> Result<Self, String> {
        let options = ClusterOptions {
            // These requests carry few records. A frozen broker should not delay the news of its end.
            request_timeout: options.request_timeout / 3,
            api_timeout: options.api_timeout.min(API_TIMEOUT),
            ..options.clone()
        };
        let failed = |why| connection_failure(name, file_option, &options, &why);
        let cluster = Cluster::connect(options.clone()).await.map_err(failed)?;
        let admin = Admin::new(Cluster::connect(options.clone()).await.map_err(failed)?);
        let mut side = Self {
            name,
            admin,
            layout: Layout::default(),
            cluster,
        };
        side.refresh().await?;
        Ok(side)
    }

    /// Other brokers close the connection after a request that they do not know.
    pub(crate) async fn check_for_barnabas(&mut self) -> Result<(), String> {
        let attempts = self.admin.set_attempts(Attempts::Single);
        let mut described = self.admin.describe_mirrors(Target::Any).await;
        if described.is_err() {
            // The broker may have stopped just now. The next request then goes to another one.
            described = self.admin.describe_mirrors(Target::Any).await;
        }
        self.admin.set_attempts(attempts);
        match described {
            Err(why @ ClientError::Disconnected { .. }) => Err(format!(
                "{} must be a cluster of Barnabas 0.7.0 or later: {why}",
                self.name
            )),
            described => described.map(drop).map_err(|why| self.failure(&why)),
        }
    }

    pub(crate) async fn refresh(&mut self) -> Result<(), String> {
        let response = self.cluster.metadata(None).await;
        self.layout = Layout::of(&response.map_err(|why| self.failure(&why))?);
        let known = self
            .admin
            .nodes()
            .into_iter()
            .map(|it| (it.id, it.host, it.port));
        let listed = self.layout.brokers.iter();
        if !known.eq(listed.map(|(id, it)| (*id, it.host.clone(), it.port))) {
            self.admin
                .refresh()
                .await
                .map_err(|why| self.failure(&why))?;
        }
        Ok(())
    }

    pub(crate) fn failure(&self, why: &ClientError) -> String {
        format!("a request to {} has failed: {why}", self.name)
    }

    /// The topics that have a link, by name.
    pub(crate) async fn links(&mut self) -> Result<BTreeMap<String, MirroredTopic>, String> {
        let described = self.admin.describe_mirrors(Target::Any).await;
        let described = described.map_err(|why| self.failure(&why))?;
        Ok(described
            .into_iter()
            .map(|it| (it.name.clone(), it))
            .collect())
    }

    /// Changes links. Each change comes with the number of partitions of its topic.
    pub(crate) async fn alter_links(
        &mut self,
        changes: &[(LinkChange, usize)],
    ) -> Result<Vec<Outcome>, String> {
        match self.admin.alter_mirrors(changes).await {
            // A broker forwards the request, and has no better code if the controller lacks the API.
            Err(
                why @ ClientError::Refused {
                    code: ErrorCode::UnknownServerError,
                    ..
                },
            ) => Err(format!(
                "{} The controllers of {} need Barnabas 0.7.0 or later too.",
                self.failure(&why),
                self.name
            )),
            outcomes => outcomes.map_err(|why| self.failure(&why)),
        }
    }

    /// Like [`Self::links`], for a cluster of any kind. Other brokers log an unknown request as an
    /// error, so it is sent only to those that answer a field of Barnabas in ApiVersions.
    pub(crate) async fn links_if_any(
        &self,
        options: &ClusterOptions,
    ) -> Result<BTreeMap<String, MirroredTopic>, String> {
        let mut failure = ClientError::NoController;
        for address in self.layout.brokers.values() {
            match links_at(address, options).await {
                Ok(links) => {
                    return Ok(links.into_iter().map(|it| (it.name.clone(), it)).collect());
                }
                Err(why) => failure = why,
            }
        }
        Err(self.failure(&failure))
    }

    /// The offset of each partition for a timestamp, `EARLIEST` or `LATEST`.
    pub(crate) async fn offsets(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<BTreeMap<Partition, i64>, String> {
        let listed = self.admin.list_offsets(partitions, timestamp).await;
        let listed = listed.map_err(|why| self.failure(&why))?.into_iter();
        let offsets = listed.map(|(partition, offset)| match offset {
            Ok(offset) => Ok((partition, offset)),
            Err(why) => Err(self.unreadable(&partition, why.code)),
        });
        offsets.collect()
    }

    /// Reads the batch at one offset of each partition, and keeps what `extract` makes of it. There
    /// are no batches if the log does not have that offset.
    pub(crate) async fn read_at<T>(
        &mut self,
        offsets: &BTreeMap<Partition, i64>,
        isolation: IsolationLevel,
        extract: impl Fn(i64, &Fetched) -> T,
    ) -> Result<BTreeMap<Partition, T>, String> {
        let mut waiting: BTreeMap<i32, Vec<(Partition, i64)>> = BTreeMap::new();
        for (partition, offset) in offsets {
            let leader = self.layout.leader(partition).broker;
            let missing = || self.unreadable(partition, ErrorCode::LeaderNotAvailable);
            let of_leader = waiting.entry(leader.ok_or_else(missing)?).or_default();
            of_leader.push((partition.clone(), *offset));
        }
        let mut extracts = BTreeMap::new();
        let mut last_progress = clock::now();
        while let Some((leader, wanted)) = waiting.pop_first() {
            let count = extracts.len();
            let broker = Target::Broker(leader);
            let fetch = self
                .admin
                .fetch_isolated_at(broker, &wanted, PROBE_LIMITS, isolation);
            let mut fetched = fetch.await.map_err(|why| self.failure(&why))?;
            for (nth, (partition, offset)) in wanted.into_iter().enumerate() {
                let found = match fetched.remove(&partition) {
                    Some(Ok(found)) => found,
                    Some(Err(why)) if why.code == ErrorCode::OffsetOutOfRange => Fetched::default(),
                    Some(Err(why)) => return Err(self.unreadable(&partition, why.code)),
                    None => return Err(self.unreadable(&partition, ErrorCode::RequestTimedOut)),
                };
                let readable_end = match isolation {
                    IsolationLevel::ReadUncommitted => found.high_watermark,
                    IsolationLevel::ReadCommitted => found.last_stable_offset,
                };
                // Only the first partition of a request surely gets a whole batch, and one from
                // remote storage only once it is downloaded.
                let is_pending = offset < readable_end && whole(&found.batches).is_empty();
                if is_pending && (nth > 0 || clock::now() < last_progress + API_TIMEOUT) {
                    waiting.entry(leader).or_default().push((partition, offset));
                } else {
                    extracts.insert(partition, extract(offset, &found));
                }
            }
            if extracts.len() > count {
                last_progress = clock::now();
            } else {
                clock::sleep(DOWNLOAD_PAUSE).await;
            }
        }
        Ok(extracts)
    }

    fn unreadable(&self, (topic, index): &Partition, code: ErrorCode) -> String {
        let what = format!("{topic}-{index} cannot be read at {}", self.name);
        if code == ErrorCode::TopicAuthorizationFailed {
            return format!(
                "{what}: the command needs Read on the topic ({})",
                code.name()
            );
        }
        refused(&what, &code.into())
    }
}

fn connection_failure(
    side: &str,
    file_option: &str,
    options: &ClusterOptions,
    why: &ClientError,
) -> String {
    let advice = why.with_advice().replace("--command-config", file_option);
    if matches!(why, ClientError::LoginFailed { .. }) {
        return format!("{side} refuses the login in {file_option}: {advice}");
    }
    let servers = &options.bootstrap_servers;
    format!("{side} at {servers} cannot be reached: {advice}")
}

/// The leading batches that are complete. A response can end within a batch.
pub(crate) fn whole(batches: &Bytes) -> Bytes {
    batches.slice(..bytes_below(batches, i64::MAX))
}

/// The topics of a cluster that are or were mirrored, each with the newest report that a broker has.
pub async fn mirrored_topics(options: &ClusterOptions) -> Result<Vec<MirroredTopic>, String> {
    Side::target(options).await?.links_with_reports().await
}

impl Side {
    /// A broker that has restarted has no reports until a mirror runs, so all are asked.
    pub(crate) async fn links_with_reports(&mut self) -> Result<Vec<MirroredTopic>, String> {
        let mut topics = self.links().await?;
        let attempts = self.admin.set_attempts(Attempts::Single);
        for broker in self.admin.node_ids() {
            let described = self.admin.describe_mirrors(Target::Broker(broker)).await;
            for other in described.into_iter().flatten() {
                if let Some(known) = topics.get_mut(&other.name)
                    && other.link == known.link
                    && other.report_age_ms >= 0
                    && !(0..=other.report_age_ms).contains(&known.report_age_ms)
                {
                    *known = other;
                }
            }
        }
        self.admin.set_attempts(attempts);
        Ok(topics.into_values().collect())
    }
}

impl Layout {
    fn of(response: &MetadataResponse) -> Self {
        let brokers = response.brokers.iter().map(|it| {
            let address = HostAndPort {
                host: it.host.to_string(),
                port: it.port.try_into().unwrap_or_default(),
            };
            (it.node_id.0, address)
        });
        let topics = response.topics.iter();
        let topics =
            topics.filter_map(|it| Some((it.name.as_ref()?.to_string(), TopicLayout::of(it))));
        Self {
            cluster_id: response
                .cluster_id
                .as_deref()
                .unwrap_or_default()
                .to_owned(),
            brokers: brokers.collect(),
            topics: topics.collect(),
        }
    }

    pub(crate) fn leader(&self, (topic, index): &Partition) -> Leader {
        let leaders = self.topics.get(topic).map(|it| &it.leaders);
        let leader = leaders.and_then(|it| it.get(usize::try_from(*index).ok()?));
        leader.copied().unwrap_or(Leader::UNKNOWN)
    }

    pub(crate) fn partitions_of(&self, topic: &str) -> impl Iterator<Item = Partition> + use<> {
        let count = self.topics.get(topic).map_or(0, |it| it.leaders.len());
        let topic = topic.to_owned();
        (0..).take(count).map(move |index| (topic.clone(), index))
    }

    /// Whether this cluster has the topic that a link names as its source. Clusters before Kafka 2.8
    /// and some others have no topic ids, and can get them later.
    pub(crate) fn has_source(&self, name: &str, source: &Source) -> bool {
        let is_same = |it: &TopicLayout| {
            it.id == source.topic_id || [it.id, source.topic_id].contains(&TopicId::ZERO)
        };
        self.cluster_id == source.cluster_id && self.topics.get(name).is_some_and(is_same)
    }
}

impl TopicLayout {
    fn of(topic: &MetadataResponseTopic) -> Self {
        let mut leaders = vec![Leader::UNKNOWN; topic.partitions.len()];
        for partition in &topic.partitions {
            let index = usize::try_from(partition.partition_index).ok();
            if let Some(leader) = index.and_then(|it| leaders.get_mut(it)) {
                leader.broker = Some(partition.leader_id.0).filter(|id| *id >= 0);
                leader.epoch = partition.leader_epoch;
            }
        }
        let replicas = topic.partitions.iter().map(|it| it.replica_nodes.len());
        Self {
            id: topic.topic_id.into(),
            // A partition that is being reassigned lists its old and its new replicas.
            replicas: replicas.min().unwrap_or(1),
            leaders,
        }
    }
}

/// Opens a connection of its own to a broker, for requests that must not wait for others.
pub(crate) async fn open(
    address: &HostAndPort,
    options: &ClusterOptions,
) -> Result<Connection, ClientError> {
    let address = (address.host.as_str(), address.port);
    let limit = options.request_timeout;
    Connection::open(address, &options.security, &options.client_id, limit).await
}

async fn links_at(
    address: &HostAndPort,
    options: &ClusterOptions,
) -> Result<Vec<MirroredTopic>, ClientError> {
    let mut connection = open(address, options).await?;
    if connection.check_process(Uuid::ZERO).await?.is_none() {
        return Ok(Vec::new());
    }
    match Admin::new(connection).describe_mirrors(Target::Any).await {
        // It is a release from before the mirror.
        Err(ClientError::Disconnected { .. }) => Ok(Vec::new()),
        described => described,
    }
}
