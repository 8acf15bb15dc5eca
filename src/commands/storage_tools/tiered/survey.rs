//! Reads the store, `__remote_log_metadata` and the offsets of the logs. The order of these reads
//! ensures that the uploads and deletions of a running cluster are not reported as damage.

use std::collections::{BTreeMap, BTreeSet};

use super::Places;
use super::cluster::{ClusterClient, Logs, READ_ONLY_OPTION};
use super::report::{Presence, TopicReport};
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::{StoreLocation, URL_OPTION};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_tiered_storage::comparison::{Sizes, WholeList, compare};
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::Objects;
use barnabas_tiered_storage::owner::{OWNER_KEY, Owner};
use barnabas_tiered_storage::owner::{Sharing, Wait};
use barnabas_tiered_storage::store;
use barnabas_tool_support::output::print_error;

const MOVE_DELAY_OPTION: &str = "remote.log.storage.move.delay.ms";

/// What a command has read from the store and the cluster, and the result of comparing them.
pub(super) struct Survey {
    pub(super) config: BrokerConfig,
    /// The URL of the store.
    pub(super) store: String,
    pub(super) objects: Objects,
    pub(super) cluster: ClusterClient,
    /// The object that names the cluster which uses the store.
    pub(super) owner: Option<Owner>,
    pub(super) sizes: Sizes,
    /// The segments that `__remote_log_metadata` lists.
    pub(super) list: WholeList,
    /// Whether that topic exists.
    pub(super) has_list: bool,
    /// Whether another cluster with the same id has used the store last.
    pub(super) is_behind: bool,
    /// Whether the cluster has moved to other disks or machines, and the client lacks the
    /// permission to read `remote.log.storage.move.delay.ms` from its brokers.
    pub(super) is_wait_unknown: bool,
    pub(super) logs: Logs,
    pub(super) topics: Vec<TopicReport>,
    /// The keys of the objects that belong to no segment.
    pub(super) other_objects: Vec<String>,
    /// What could not be read.
    pub(super) problems: Vec<String>,
}

impl Survey {
    pub(super) async fn is_read_only(&mut self) -> Result<bool, String> {
        if self.cluster.is_rehearsal() {
            return Err(
                "the cluster is the rehearsal of a restore, and can never change the store"
                    .to_owned(),
            );
        }
        Ok(self.config.remote_log_storage_read_only
            || self
                .cluster
                .broker_values(READ_ONLY_OPTION)
                .await?
                .contains(&"true".to_owned()))
    }

    /// Returns a problem if a broker uses another store than this command, or if that cannot be
    /// checked. A copy of a store has the same owner, so only the URL distinguishes them. An
    /// `--override` of the URL confirms that both are one store.
    pub(super) async fn other_store_of_brokers(
        &mut self,
        places: &Places,
    ) -> Result<Option<String>, String> {
        let urls = self.cluster.broker_values(URL_OPTION).await?;
        if urls.is_empty() {
            let why = "the store of the brokers is unknown without the permission DescribeConfigs on the cluster";
            return Ok(Some(why.to_owned()));
        }
        if places
            .broker
            .overrides
            .iter()
            .any(|(name, _)| name == URL_OPTION)
        {
            return Ok(None);
        }
        let stores = urls.iter().filter_map(|it| StoreLocation::parse(it).ok());
        let other = stores.map(|it| it.to_string()).find(|it| *it != self.store);
        Ok(other.map(|other| {
            format!(
                "a broker uses {other}, and not {0}. Pass its file as --config, or confirm that both are one \
                 store with --override {URL_OPTION}={0}",
                self.store
            )
        }))
    }

    /// Reports the records of `__remote_log_metadata` that cannot be decoded. Brokers skip these,
    /// and no command removes them. A newer release may have written them, so they stop a command
    /// that deletes.
    pub(super) fn check_unknown_records(&mut self, may_delete: bool) {
        let count = self.list.unknown_records;
        let finding =
            format!("records of {REMOTE_LOG_METADATA_TOPIC} that cannot be decoded: {count}");
        if count > 0 && may_delete {
            self.problems.push(format!(
                "{finding}. If a client wrote them by mistake, add --ignore-unknown-records"
            ));
        } else if count > 0 {
            print_error(format_args!("Note: {finding}."));
        }
    }

    /// The reason why the cluster must keep all objects although no other cluster has taken the
    /// store over: it has moved, or a copy of it shares the store.
    pub(super) fn sharing(&self) -> Option<Sharing> {
        let owner = self.owner.as_ref().filter(|_| !self.is_behind)?;
        owner.clusters.sharing(Wait::now(&self.config))
    }

    /// Whether an unlisted segment was uploaded by a cluster that shares the store with this one.
    pub(super) fn is_of_other_cluster(&self, segment: &RemoteSegment) -> bool {
        let other = self
            .owner
            .as_ref()
            .and_then(|it| it.clusters.other.as_ref());
        self.sharing() == Some(Sharing::Shared)
            && other.is_some_and(|it| segment.started_ms >= it.since_ms)
    }

    /// Reads the store and the cluster, and compares them.
    pub(super) async fn take(places: &Places) -> Result<Self, String> {
        let (mut config, location) = places.broker.load()?;
        let objects = Objects(store::open_existing(&location, &config)?);
        let mut cluster = ClusterClient::connect(places, &config).await?;
        let owner = Owner::read(&objects).await;
        let owner = owner.map_err(|why| format!("{location} cannot be read: {why}"))?;
        let mut is_wait_unknown = false;
        if owner.as_ref().is_some_and(|it| it.clusters.other.is_some()) {
            // Use the longest delay of any broker, since the wait after a move ends only with that
            // one.
            let delays = cluster.broker_values(MOVE_DELAY_OPTION).await?;
            match delays.iter().filter_map(|it| it.parse().ok()).max() {
                Some(longest) => config.remote_log_storage_move_delay_ms = longest,
                None => is_wait_unknown = true,
            }
        }
        let mut problems = Vec::new();
        match &owner {
            Some(owner) if owner.cluster_id != cluster.id => {
                return Err(format!(
                    "{location} belongs to the cluster {}, but the brokers are of the cluster {}",
                    owner.cluster_id.escape_debug(),
                    cluster.id
                ));
            }
            Some(_) => {}
            None => problems.push(format!(
                "{location} lacks the object {OWNER_KEY}, so it may not be the store of this cluster"
            )),
        }

        let mut list = WholeList::default();
        cluster.read_list(&mut list).await?;
        let before = list.clone();
        // This has no deadline: a large bucket takes many requests, and each has a limit of its own.
        let sizes = objects.0.list("").await;
        let sizes = sizes.map_err(|why| format!("{location} cannot be listed: {why}"))?;
        let sizes = Sizes::from_iter(sizes);
        // A broker lists a segment before it deletes the local copy, and removes it from the list
        // only after the log start has passed it. So the local starts are read before the list, and
        // the log starts after it. Each offset between the two is then in a segment that has been
        // read.
        let mut logs = cluster.local_starts().await?;
        let has_list = cluster.read_list(&mut list).await?;
        cluster.read_bounds(&mut logs).await?;
        let mut epochs = BTreeMap::<_, BTreeSet<i32>>::new();
        for segments in list.partitions() {
            let all = segments.finished.values().flat_map(|it| &it.epochs);
            epochs.insert(segments.partition.key(), all.map(|it| it.0).collect());
        }
        cluster.read_epoch_ends(&mut logs, epochs).await?;

        let mut comparison = compare(&before, &sizes, &list, owner.as_ref().map(|it| it.store_id));
        for (key, log) in &logs {
            match &log.bounds {
                Ok(bounds) => comparison.check_log(&list, &log.entry(*key), bounds),
                Err(why) if comparison.topics.contains_key(&key.0) => {
                    problems.push(format!("{}-{} cannot be checked: {why}", log.topic, key.1));
                }
                Err(_) => {}
            }
        }
        let topics = cluster
            .find_topics(comparison.topics, &mut problems)
            .await?;
        let has_topic = |id| {
            topics
                .iter()
                .any(|it| it.id == id && it.presence == Presence::Exists)
        };
        let is_behind = owner
            .as_ref()
            .is_some_and(|it| list.is_behind(it, &sizes, &has_topic));
        Ok(Self {
            config,
            store: location.to_string(),
            objects,
            cluster,
            owner,
            sizes,
            list,
            has_list,
            is_behind,
            is_wait_unknown,
            logs,
            topics,
            other_objects: comparison.other_objects,
            problems,
        })
    }
}
