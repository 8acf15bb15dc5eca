//! The admin calls that execute a plan. Each makes a single attempt, and is safe to repeat.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::task::{Key, Seen};
use barnabas_admin::configs::{ConfigChange, Keys, Resource, ResourceType, own_values};
use barnabas_admin::planner::model::partition_name;
use barnabas_admin::reassignments::Election;
use barnabas_admin::{Admin, Attempts, Mode, Outcome, is_outage, separate};
use barnabas_base::text::printable;
use barnabas_client::{ClientError, Cluster, ClusterOptions, Target};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Error codes that mean only that the cluster's state has changed since it was last read. They are
/// ignored, because the next poll shows the new state.
const OUTDATED: [ErrorCode; 4] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::NoReassignmentInProgress,
    ErrorCode::ElectionNotNeeded,
    ErrorCode::PreferredLeaderNotAvailable,
];

/// Why a request has failed, as printable text.
#[derive(Debug)]
pub(super) enum Failure {
    /// A later attempt may succeed.
    Passing(String),
    Final(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Passing(why) | Self::Final(why)) = self;
        f.write_str(why)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let why = printable(&error.to_string());
        // A broker that stops during the TLS handshake is no reason to give up.
        if error.is_unreachable() || matches!(error, ClientError::TlsFailed { .. }) {
            Self::Passing(why)
        } else {
            Self::Final(why)
        }
    }
}

/// The values of two options by resource name; `None` for an option that is not set.
pub(super) type OptionPairs = BTreeMap<String, [Option<String>; 2]>;

pub(super) struct Calls(Admin);

impl Calls {
    pub(super) async fn connect(options: ClusterOptions) -> Result<Self, Failure> {
        let mut admin = Admin::new(Cluster::connect(options).await?);
        admin.set_attempts(Attempts::Single);
        Ok(Self(admin))
    }

    /// The unfenced brokers, as of the last call of `partitions` or `topic_names`.
    pub(super) fn live_brokers(&self) -> BTreeSet<i32> {
        self.0.node_ids()
    }

    pub(super) async fn topic_names(&mut self) -> Result<Vec<String>, Failure> {
        let topics = self.0.metadata(None).await?.topics;
        Ok(topics.into_iter().map(|it| it.name).collect())
    }

    /// The target of each running reassignment.
    pub(super) async fn reassignments(&mut self) -> Result<BTreeMap<Key, Vec<i32>>, Failure> {
        let listed = separate(self.0.list_reassignments().await)?;
        let listed = listed.map_err(|it| failure("listing the reassignments", &it))?;
        let targets = listed.into_iter().map(|(key, mut it)| {
            it.replicas.retain(|id| !it.removing.contains(id));
            (key, it.replicas)
        });
        Ok(targets.collect())
    }

    /// Reads the current state of some partitions, without sizes. Deleted ones are omitted.
    pub(super) async fn partitions(
        &mut self,
        keys: &[&Key],
    ) -> Result<BTreeMap<Key, Seen>, Failure> {
        let mut targets = self.reassignments().await?;
        let wanted: BTreeSet<&Key> = keys.iter().copied().collect();
        let mut names = Vec::from_iter(wanted.iter().map(|key| key.0.as_str()));
        names.dedup();
        let mut seen = BTreeMap::new();
        for topic in self.0.metadata(Some(&names)).await?.topics {
            let what = format!("describing the topic {}", printable(&topic.name));
            check(&what, topic.error.map_or(Ok(()), |code| Err(code.into())))?;
            for it in topic.partitions {
                let key = (topic.name.clone(), it.index);
                if wanted.contains(&key) {
                    let partition = Seen {
                        topic_id: topic.id,
                        leader: it.leader.unwrap_or(-1),
                        replicas: it.replicas,
                        isr: it.isr,
                        target: targets.remove(&key),
                        sizes: BTreeMap::new(),
                    };
                    seen.insert(key, partition);
                }
            }
        }
        Ok(seen)
    }

    /// The size in bytes of each of these partitions on one broker.
    pub(super) async fn sizes(
        &mut self,
        broker: i32,
        keys: &[&Key],
    ) -> Result<Vec<(Key, f64)>, Failure> {
        let keys = Vec::from_iter(keys.iter().copied().cloned());
        let dirs = self
            .0
            .describe_log_dirs(Target::Broker(broker), Some(&keys));
        let logs = dirs.await?.into_iter().flat_map(|dir| dir.logs);
        let logs = logs.filter(|it| !it.is_future);
        Ok(logs
            .map(|it| (it.partition, it.bytes.max(0) as f64))
            .collect())
    }

    /// Starts a reassignment for each target, or cancels it if the target is `None`.
    pub(super) async fn reassign(
        &mut self,
        targets: &[(&Key, Option<&[i32]>)],
    ) -> Result<(), Failure> {
        if targets.is_empty() {
            return Ok(());
        }
        let targets = Vec::from_iter(targets.iter().map(|(key, to)| ((*key).clone(), *to)));
        let results = separate(self.0.reassign(&targets, true).await)?;
        for ((topic, index), result) in check("the reassignment", results)?.unwrap_or_default() {
            let name = partition_name(&topic, index);
            check(&format!("the reassignment of {name}"), result)?;
        }
        Ok(())
    }

    /// Elects the preferred leaders.
    pub(super) async fn elect(&mut self, keys: &[&Key]) -> Result<(), Failure> {
        if keys.is_empty() {
            return Ok(());
        }
        let keys = Vec::from_iter(keys.iter().copied().cloned());
        let results = separate(self.0.elect_leaders(Election::Preferred, Some(&keys)).await)?;
        for (_, result) in check("the election", results)?.unwrap_or_default() {
            check("the election", result)?;
        }
        Ok(())
    }

    /// The values of two options that were set on these resources themselves.
    pub(super) async fn options(
        &mut self,
        kind: ResourceType,
        resources: &[String],
        names: [&str; 2],
    ) -> Result<OptionPairs, Failure> {
        let resources = Vec::from_iter(resources.iter().map(|name| Resource::new(kind, name)));
        let described = self
            .0
            .describe_configs(&resources, Keys::Only(&names))
            .await?;
        let mut pairs = OptionPairs::new();
        for (resource, entries) in resources.into_iter().zip(described) {
            let what = format!("reading the throttles of {}", printable(&resource.name));
            // Older versions of Kafka hide the values of rates, which are empty then.
            let mut own = own_values(&resource, check(&what, entries)?.unwrap_or_default());
            pairs.insert(resource.name, names.map(|name| own.remove(name)));
        }
        Ok(pairs)
    }

    /// Sets options of resources, and deletes those without a value.
    pub(super) async fn set_options(
        &mut self,
        kind: ResourceType,
        resources: &BTreeMap<String, Vec<(&str, Option<String>)>>,
    ) -> Result<(), Failure> {
        let resources = resources.iter().filter(|(_, options)| !options.is_empty());
        let changes = Vec::from_iter(resources.map(|(name, options)| {
            let options = options.iter().map(|(name, it)| (*name, it.as_deref()));
            ConfigChange::new(Resource::new(kind, name), options)
        }));
        let outcomes = self.0.alter_configs(&changes, Mode::Execute).await?;
        for (change, outcome) in changes.iter().zip(outcomes) {
            let name = printable(&change.resource.name);
            check(&format!("changing the throttles of {name}"), outcome)?;
        }
        Ok(())
    }
}

/// Converts a refusal into a failure of the action `what`, or to `None` if it is in `OUTDATED`.
fn check<T>(what: &str, outcome: Outcome<T>) -> Result<Option<T>, Failure> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(refusal) if OUTDATED.contains(&refusal.code) => Ok(None),
        Err(refusal) => Err(failure(what, &refusal)),
    }
}

/// Describes a refusal of the action `what`, and classifies it as transient or final.
fn failure(what: &str, refusal: &Refusal) -> Failure {
    let code = refusal.code;
    let message = printable(refusal.message_or_default());
    let why = format!("{what} has failed with {}: {message}", code.name());
    if is_outage(code) {
        Failure::Passing(why)
    } else {
        Failure::Final(why)
    }
}
