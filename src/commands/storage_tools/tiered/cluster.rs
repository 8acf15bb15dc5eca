//! Reads and changes `__remote_log_metadata` and the tiered topics, as a client of the cluster. In
//! names, `list` stands for that topic, which lists the segments in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::Places;
use super::report::{Presence, TopicReport};
use barnabas_admin::configs::{Keys, Resource, ResourceType};
use barnabas_admin::records::FetchLimits;
use barnabas_admin::topics::Topic;
use barnabas_admin::{Admin, Attempts, Partition, Results};
use barnabas_admin_tools::Access;
use barnabas_base::TopicId;
use barnabas_client::{
    ClientError, Cluster, ClusterOptions, EARLIEST, EndpointType, LATEST, Target,
};
use barnabas_config::BrokerConfig;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC as LIST;
use barnabas_metadata::restores::REHEARSAL_LIST_ID;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::Fork;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_tiered_storage::comparison::{TopicComparison, WholeList};
use barnabas_tiered_storage::list::batch_of;
use barnabas_tiered_storage::list::record::{ListRecord, TopicIdPartitionEntry};
use barnabas_tiered_storage::reach::LogBounds;
use barnabas_tool_support::defaults;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const FETCH_LIMITS: FetchLimits = FetchLimits {
    response_bytes: 4 << 20,
    partition_bytes: 4 << 20,
    wait_ms: 0,
};
/// The attempts to read or write `__remote_log_metadata`, whose leaders may change meanwhile, and
/// the pause between two attempts.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The timestamp with which ListOffsets finds the first local record.
const EARLIEST_LOCAL: i64 = -4;

pub(super) const READ_ONLY_OPTION: &str = "remote.log.storage.read.only";

/// A partition by topic id and index.
pub(super) type Key = (TopicId, i32);
pub(super) type Logs = BTreeMap<Key, Log>;

/// The log of one partition of any topic.
pub(super) struct Log {
    pub(super) topic: String,
    leader: Target,
    /// The start and end offsets of the log, or the reason why its leader has not reported them.
    pub(super) bounds: Result<LogBounds, String>,
}

impl Log {
    pub(super) fn entry(&self, (id, partition): Key) -> TopicIdPartitionEntry {
        let name = self.topic.clone();
        TopicIdPartitionEntry {
            name,
            id,
            partition,
        }
    }
}

pub(super) struct ClusterClient {
    admin: Admin,
    pub(super) id: String,
    /// The topic id of `__remote_log_metadata`, once that topic has been read. Another id in a
    /// later response means that the topic was deleted and created again.
    list_id: Option<TopicId>,
}

/// Returns the options of a client. If the user has named no bootstrap server, the client connects
/// to an advertised listener of `broker`.
pub(crate) fn client_options(
    bootstrap_servers: Option<&str>,
    command_config: Option<&str>,
    broker: &BrokerConfig,
) -> Result<ClusterOptions, String> {
    let access = Access {
        bootstrap_servers,
        command_config,
        client_id: "barnabas-tiered",
        timeout: REQUEST_TIMEOUT,
    };
    let mut options = access.options()?;
    if access.bootstrap_servers.is_none() && defaults::named_server(command_config).is_none() {
        options.bootstrap_servers =
            address_of(broker, &options).unwrap_or(options.bootstrap_servers);
    }
    // A wrong address does not deserve a minute of retries.
    options.api_timeout = options.api_timeout.min(options.request_timeout);
    Ok(options)
}

impl ClusterClient {
    pub(super) async fn connect(places: &Places, broker: &BrokerConfig) -> Result<Self, String> {
        let options = client_options(
            places.bootstrap_server.as_deref(),
            places.command_config.as_deref(),
            broker,
        )?;
        let servers = options.bootstrap_servers.clone();
        let failed = |why: ClientError| {
            format!(
                "the cluster at {servers} cannot be read: {}",
                why.with_advice()
            )
        };
        let connected = Cluster::connect_to(EndpointType::Broker, options).await;
        let mut admin = Admin::new(connected.map_err(failed)?);
        let id = admin.metadata(Some(&[])).await.map_err(failed)?.cluster_id;
        Ok(Self {
            admin,
            id: id.ok_or("the brokers name no cluster id")?,
            list_id: None,
        })
    }

    /// Whether the cluster was created by `barnabas restore --rehearse`. It is known once the list
    /// has been read.
    pub(super) fn is_rehearsal(&self) -> bool {
        self.list_id == Some(REHEARSAL_LIST_ID)
    }

    /// Applies the records of `__remote_log_metadata` that `list` does not have yet. Returns
    /// `false` if that topic does not exist.
    pub(super) async fn read_list(&mut self, list: &mut WholeList) -> Result<bool, String> {
        let mut result = self.read_list_once(list).await;
        for _ in 1..ATTEMPTS {
            if result.is_err() {
                clock::sleep(RETRY_DELAY).await;
                result = self.read_list_once(list).await;
            }
        }
        result.map_err(|why| format!("{LIST} cannot be read: {why}"))
    }

    async fn read_list_once(&mut self, list: &mut WholeList) -> Result<bool, String> {
        let topic = self.describe(&[LIST]).await?.pop();
        let topic = topic.ok_or("the response omits it")?;
        let id = TopicId::from(topic.id);
        match topic.error {
            Some(ErrorCode::UnknownTopicOrPartition) if self.list_id.is_none() => return Ok(false),
            Some(code) => return Err(code.message().to_owned()),
            None if self.list_id.is_some_and(|it| it != id) => {
                return Err("it was deleted and created again".to_owned());
            }
            None => self.list_id = Some(id),
        }
        let partitions = topic.partitions.iter();
        let partitions = Vec::from_iter(partitions.map(|it| (LIST.to_owned(), it.index)));
        let ends = self.offsets(&partitions, LATEST).await?;
        for (state, partition) in topic.partitions.iter().zip(partitions) {
            let leader = state.leader.map_or(Target::Any, Target::Broker);
            let end = ends[&partition];
            let read = self.read_partition(list, leader, partition, end).await;
            read.map_err(|why| format!("partition {}: {why}", state.index))?;
        }
        Ok(true)
    }

    /// Applies the records of one partition of `__remote_log_metadata` to `list`, up to offset
    /// `end`.
    async fn read_partition(
        &mut self,
        list: &mut WholeList,
        leader: Target,
        partition: Partition,
        end: i64,
    ) -> Result<(), String> {
        let index = partition.1;
        while list.next_offset(index) < end {
            let offset = list.next_offset(index);
            let wanted = [(partition.clone(), offset)];
            let fetched = self.admin.fetch_at(leader, &wanted, FETCH_LIMITS).await;
            let batches = fetched.map_err(|why| why.to_string())?.remove(&partition);
            let batches = batches.ok_or("the response omits it")?;
            let batches =
                batches.map_err(|why| format!("offset {offset}: {}", why.message_or_default()))?;
            let applied = list.apply_batches(index, &batches);
            applied.map_err(|at| format!("the batch at offset {at} is damaged"))?;
            if list.next_offset(index) == offset {
                return Err(format!("its leader returns no batch at offset {offset}"));
            }
        }
        Ok(())
    }

    /// Looks the topics up, and sorts them by name. Topics that the client may not describe are
    /// added to the problems.
    pub(super) async fn find_topics(
        &mut self,
        compared: BTreeMap<TopicId, TopicComparison>,
        problems: &mut Vec<String>,
    ) -> Result<Vec<TopicReport>, String> {
        // A request for all topics omits those that ACLs hide. Only a request with names
        // distinguishes them from topics that do not exist.
        let mut names = Vec::from_iter(compared.values().map(|it| it.name.as_str()));
        names.sort_unstable();
        names.dedup();
        let failed = |why| format!("the topics cannot be described: {why}");
        let named = self.describe(&names).await.map_err(failed)?;
        let errors = BTreeMap::from_iter(named.iter().map(|it| (&it.name, it.error)));
        let all = self.admin.metadata(None).await;
        let all = all.map_err(|why| failed(why.to_string()))?.topics;
        let living = named.iter().chain(&all).filter(|it| it.error.is_none());
        let living = BTreeMap::from_iter(living.map(|it| (TopicId::from(it.id), &it.name)));
        let mut topics = Vec::new();
        for (id, mut compared) in compared {
            let presence = match (living.get(&id), errors.get(&compared.name)) {
                (Some(name), _) => {
                    compared.name.clone_from(name);
                    Presence::Exists
                }
                _ if compared.may_name_be_cut => Presence::Uncertain,
                (None, Some(None | Some(ErrorCode::UnknownTopicOrPartition))) => Presence::Unknown,
                (None, error) => {
                    let code = error.copied().flatten();
                    let why = code.map_or("the response omits it", |it| it.message());
                    let name = &compared.name;
                    problems.push(format!("the topic {name} cannot be described: {why}"));
                    Presence::Uncertain
                }
            };
            topics.push(TopicReport {
                id,
                presence,
                compared,
            });
        }
        topics.sort_by(|a, b| a.compared.name.cmp(&b.compared.name));
        Ok(topics)
    }

    /// Returns the logs of all topics with their first local offsets. [`Self::read_bounds`] adds
    /// their start and end offsets.
    pub(super) async fn local_starts(&mut self) -> Result<Logs, String> {
        let all = self.admin.metadata(None).await;
        let all = all.map_err(|why| format!("the topics cannot be described: {why}"))?;
        let mut forks = self.forks().await;
        let mut logs = Logs::new();
        for topic in all.topics.iter().filter(|it| it.error.is_none()) {
            for it in &topic.partitions {
                let bounds = it.leader.map(|_| LogBounds {
                    forks: forks
                        .remove(&(topic.name.clone(), it.index))
                        .unwrap_or_default(),
                    ..LogBounds::default()
                });
                let log = Log {
                    topic: topic.name.clone(),
                    leader: it.leader.map_or(Target::Any, Target::Broker),
                    bounds: bounds.ok_or_else(|| "it has no leader".to_owned()),
                };
                logs.insert((topic.id.into(), it.index), log);
            }
        }
        self.read_bound(&mut logs, EARLIEST_LOCAL, |it| &mut it.local_start)
            .await?;
        Ok(logs)
    }

    /// Where the reversals of mirrors have cut partitions. A broker of a release without mirrors closes
    /// the connection.
    async fn forks(&mut self) -> BTreeMap<(String, i32), Vec<Fork>> {
        let attempts = self.admin.set_attempts(Attempts::Single);
        let mirrored = self.admin.describe_mirrors(Target::Any).await;
        self.admin.set_attempts(attempts);
        let mut forks: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for topic in mirrored.into_iter().flatten() {
            for fork in topic.forks {
                let partition = (topic.name.clone(), fork.partition);
                forks.entry(partition).or_default().push(fork);
            }
        }
        forks
    }

    pub(super) async fn read_bounds(&mut self, logs: &mut Logs) -> Result<(), String> {
        self.read_bound(logs, EARLIEST, |it| &mut it.start).await?;
        self.read_bound(logs, LATEST, |it| &mut it.end).await
    }

    /// Asks the leaders for the offset at the ListOffsets `timestamp`, and stores it in the field
    /// that `bound` selects.
    async fn read_bound(
        &mut self,
        logs: &mut Logs,
        timestamp: i64,
        bound: fn(&mut LogBounds) -> &mut i64,
    ) -> Result<(), String> {
        let known = logs.iter().filter(|(_, log)| log.bounds.is_ok());
        let partitions = Vec::from_iter(known.map(|(key, log)| (log.topic.clone(), key.1)));
        if !partitions.is_empty() {
            let offsets = self.admin.list_offsets(&partitions, timestamp).await;
            let offsets = offsets.map_err(|why| format!("the offsets cannot be read: {why}"))?;
            apply(logs, &offsets, |bounds, _, offset| *bound(bounds) = offset);
        }
        Ok(())
    }

    /// Adds the end offsets of these leader epochs to the logs. A request can ask for only one
    /// epoch of each partition, so this may take several requests.
    pub(super) async fn read_epoch_ends(
        &mut self,
        logs: &mut Logs,
        mut epochs: BTreeMap<Key, BTreeSet<i32>>,
    ) -> Result<(), String> {
        loop {
            let next = epochs.iter_mut().filter_map(|(key, epochs)| {
                let log = logs.get(key).filter(|it| it.bounds.is_ok())?;
                Some(((log.topic.clone(), key.1), epochs.pop_first()?))
            });
            let asked = BTreeMap::from_iter(next);
            if asked.is_empty() {
                return Ok(());
            }
            let ends = self.admin.epoch_ends(&asked).await;
            let ends = ends.map_err(|why| format!("the leader epochs cannot be read: {why}"))?;
            apply(logs, &ends, |bounds, partition, end| {
                bounds
                    .epoch_ends
                    .extend(end.map(|it| (asked[partition], it)));
            });
        }
    }

    /// The ends of those partitions whose leaders are available.
    pub(super) async fn ends(
        &mut self,
        partitions: &[Partition],
    ) -> Result<BTreeMap<Partition, i64>, String> {
        let ends = self.admin.list_offsets(partitions, LATEST).await;
        let ends = ends.map_err(|why| format!("the offsets cannot be read: {why}"))?;
        Ok(ends
            .into_iter()
            .filter_map(|(it, end)| Some((it, end.ok()?)))
            .collect())
    }

    /// Asks the leader of each partition about one leader epoch. Returns the newest epoch of its
    /// log that is not above that one, and the offset at which it ends. Partitions without a leader
    /// are omitted.
    pub(super) async fn epoch_ends(
        &mut self,
        epochs: &BTreeMap<Partition, i32>,
    ) -> Result<BTreeMap<Partition, (i32, i64)>, String> {
        let ends = self.admin.epoch_ends(epochs).await;
        let ends = ends.map_err(|why| format!("the leader epochs cannot be read: {why}"))?;
        let known = ends.into_iter();
        Ok(known
            .filter_map(|(it, end)| Some((it, end.ok()??)))
            .collect())
    }

    /// Fetches the batch that contains `offset`. It retries for a while, since the leader may first
    /// have to download the batch from the store.
    pub(super) async fn batch_at(
        &mut self,
        log: &Log,
        index: i32,
        offset: i64,
    ) -> Result<Bytes, String> {
        let partition = (log.topic.clone(), index);
        let failed = |why: &str| {
            format!(
                "offset {offset} of {}-{index} cannot be read: {why}",
                log.topic
            )
        };
        // A limit of one byte returns only the first batch.
        let limits = FetchLimits {
            response_bytes: 1,
            partition_bytes: 1,
            wait_ms: 500,
        };
        let wanted = [(partition.clone(), offset)];
        let deadline = clock::now() + 4 * REQUEST_TIMEOUT;
        while clock::now() < deadline {
            let fetched = self.admin.fetch_at(log.leader, &wanted, limits).await;
            let bytes = fetched
                .map_err(|why| failed(&why.to_string()))?
                .remove(&partition);
            let bytes = bytes
                .transpose()
                .map_err(|why| failed(why.message_or_default()))?;
            let bytes = bytes.unwrap_or_default();
            if let Some(Ok(batch)) = AnyBatches::new(&bytes).next() {
                return Ok(bytes.slice_ref(batch.bytes()));
            }
        }
        Err(failed("its leader returns no batch"))
    }

    /// Those of the topics that are not tiered.
    pub(super) async fn untiered<'a>(&mut self, names: &[&'a str]) -> Result<Vec<&'a str>, String> {
        let resources = Vec::from_iter(names.iter().map(|it| Resource::topic(*it)));
        let keys = Keys::Only(&["remote.storage.enable"]);
        let described = self.admin.describe_configs(&resources, keys).await;
        let described =
            described.map_err(|why| format!("the topics cannot be described: {why}"))?;
        let mut untiered = Vec::new();
        for (name, entries) in names.iter().zip(described) {
            let failed = |why: Refusal| {
                format!(
                    "the options of {name} cannot be read: {}",
                    why.message_or_default()
                )
            };
            if !entries
                .map_err(failed)?
                .iter()
                .any(|it| it.value.as_deref() == Some("true"))
            {
                untiered.push(*name);
            }
        }
        Ok(untiered)
    }

    /// The value of an option on each broker. It may differ from that in the file of `--config`.
    pub(super) async fn broker_values(&mut self, option: &str) -> Result<Vec<String>, String> {
        let broker = |id: i32| Resource::new(ResourceType::Broker, id.to_string());
        let brokers = Vec::from_iter(self.admin.node_ids().into_iter().map(broker));
        let described = self
            .admin
            .describe_configs(&brokers, Keys::Only(&[option]))
            .await;
        let described =
            described.map_err(|why| format!("the brokers cannot be described: {why}"))?;
        let mut values = Vec::new();
        for entries in described {
            match entries {
                // An option that Kafka lacks is described only if it is set.
                Ok(entries) => {
                    values.extend(entries.into_iter().find_map(|it| it.value).or_else(|| {
                        Some(
                            barnabas_config::broker::find_option(option)?
                                .default_text()?
                                .to_owned(),
                        )
                    }))
                }
                // `tiered compare` must also work for a user who may not describe brokers.
                Err(why) if why.code == ErrorCode::ClusterAuthorizationFailed => {}
                Err(why) => {
                    return Err(format!(
                        "the brokers cannot be described: {}",
                        why.message_or_default()
                    ));
                }
            }
        }
        Ok(values)
    }

    /// The high watermark of the metadata log.
    pub(super) async fn metadata_offset(&mut self) -> Result<i64, String> {
        let quorum = self.admin.describe_quorum().await;
        let quorum = quorum.map_err(|why| format!("the quorum cannot be described: {why}"))?;
        Ok(quorum.high_watermark)
    }

    pub(super) async fn delete_records(
        &mut self,
        starts: &BTreeMap<Partition, i64>,
    ) -> Result<(), String> {
        if starts.is_empty() {
            return Ok(());
        }
        let results = self.admin.delete_records(starts).await;
        let results = results.map_err(|why| format!("the log starts cannot be raised: {why}"))?;
        results
            .iter()
            .try_for_each(|((topic, index), result)| match result {
                Ok(_) => Ok(()),
                Err(why) => Err(format!(
                    "the log start of {topic}-{index} cannot be raised: {}",
                    why.message_or_default()
                )),
            })
    }

    /// The topic id and the partition count of `__remote_log_metadata`, if that topic exists.
    pub(super) async fn find_list(&mut self) -> Result<Option<(TopicId, usize)>, String> {
        let topic = self.describe(&[LIST]).await?.pop();
        let topic = topic.filter(|it| it.error != Some(ErrorCode::UnknownTopicOrPartition));
        let found = topic.map(|it| match it.error {
            None => Ok((it.id.into(), it.partitions.len())),
            Some(code) => Err(format!("{LIST} cannot be described: {}", code.message())),
        });
        found.transpose()
    }

    /// Appends a batch to a partition of `__remote_log_metadata`, and returns its offset. A retry
    /// may write the records twice, which does no harm.
    pub(super) async fn append(
        &mut self,
        index: i32,
        records: &[ListRecord],
    ) -> Result<i64, String> {
        let partition = (LIST.to_owned(), index);
        let mut attempt = 1;
        loop {
            let states = self
                .describe(&[LIST])
                .await?
                .into_iter()
                .flat_map(|it| it.partitions);
            let leader = states
                .filter(|it| it.index == index)
                .find_map(|it| it.leader);
            let leader = leader.map_or(Target::Any, Target::Broker);
            match self
                .admin
                .produce_at(leader, &partition, batch_of(records))
                .await
            {
                Ok(offset) => return Ok(offset),
                Err(why) if attempt == ATTEMPTS => {
                    return Err(format!("{LIST} cannot be written: {why}"));
                }
                Err(_) => attempt += 1,
            }
            clock::sleep(RETRY_DELAY).await;
        }
    }

    async fn describe(&mut self, names: &[&str]) -> Result<Vec<Topic>, String> {
        let metadata = self.admin.metadata(Some(names)).await;
        Ok(metadata.map_err(|why| why.to_string())?.topics)
    }

    /// Fails unless each partition has an offset.
    async fn offsets(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<BTreeMap<Partition, i64>, String> {
        if partitions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let results = self.admin.list_offsets(partitions, timestamp).await;
        let results = results.map_err(|why| why.to_string())?;
        let offset = |partition: &Partition| {
            let why = match results.get(partition) {
                Some(Ok(offset @ 0..)) => return Ok((partition.clone(), *offset)),
                Some(Err(refusal)) => refusal.message_or_default(),
                Some(Ok(_)) | None => "its leader names no offset",
            };
            Err(format!("{}-{}: {why}", partition.0, partition.1))
        };
        partitions.iter().map(offset).collect()
    }
}

/// The address of a broker's listener, if possible of one with the protocol of the client.
fn address_of(broker: &BrokerConfig, client: &ClusterOptions) -> Option<String> {
    let endpoints = &broker.endpoints;
    let security = &client.security;
    let wanted = (security.tls.is_some(), security.login.is_some());
    let fitting = endpoints.advertised.iter().find(|it| {
        let protocol = endpoints.protocol(&it.listener);
        protocol.is_some_and(|it| (it.uses_tls(), it.uses_sasl()) == wanted)
    });
    let endpoint = fitting.or_else(|| endpoints.advertised.first())?;
    Some(match &endpoint.host {
        _ if endpoint.is_wildcard() => format!("localhost:{}", endpoint.port),
        host if host.contains(':') => format!("[{host}]:{}", endpoint.port),
        host => format!("{host}:{}", endpoint.port),
    })
}

/// Stores the responses of leaders in the bounds of their logs, and removes the logs of topics that
/// no longer exist.
fn apply<T: Copy>(
    logs: &mut Logs,
    answers: &Results<T>,
    set: impl Fn(&mut LogBounds, &Partition, T),
) {
    logs.retain(|key, log| {
        let partition = (log.topic.clone(), key.1);
        match (answers.get(&partition), &mut log.bounds) {
            (Some(Ok(answer)), Ok(bounds)) => set(bounds, &partition, *answer),
            (Some(Err(why)), _) if why.code == ErrorCode::UnknownTopicOrPartition => return false,
            (Some(Err(why)), bounds) => *bounds = Err(why.message_or_default().to_owned()),
            (Some(Ok(_)), Err(_)) | (None, _) => {}
        }
        true
    });
}
