//! Follows the metadata: logs the changes of partitions, and the states that last.
//!
//! A controller logs all partitions, and any other node those of which it has a replica. The images
//! are compared apart from the publisher, so the log never delays a change. A change that is undone
//! before the next comparison leaves no line.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::lasting::log_while_it_lasts;
use super::partition_changes::log_change;
use crate::parts::NodeParts;
use barnabas_base::examples::Examples;
use barnabas_base::logging::{info, warn};
use barnabas_base::{NodeId, TopicId, TopicPartition};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_quorum::QuorumView;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::event_log::partitions";

/// The pause between two comparisons. A comparison visits all partitions of a changed topic, so the
/// changes within this time are handled together.
const PAUSE: Duration = Duration::from_millis(50);
const CATCH_UP_CHECK: Duration = Duration::from_millis(250);
/// A state is first logged after this time, within which a failover or a small reassignment ends.
const DELAY: Duration = Duration::from_secs(5);

/// A state of a partition that is repeated while it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Offline,
    BelowMinimum,
    Reassigning,
}

/// The topics that have partitions in a state, with the indexes of these.
type Affected = BTreeMap<(Arc<str>, TopicId), (Arc<Topic>, Vec<i32>)>;

struct PartitionLog {
    node_id: NodeId,
    /// Whether to log partitions of which this node has no replica too.
    logs_all: bool,
    /// The value of `min.insync.replicas` in the options of this node.
    default_min_isr: i32,
    affected: [(State, watch::Sender<Affected>); 3],
}

pub(crate) fn start(node: &NodeParts, replicas: Option<&Arc<ReplicaManager>>, tasks: &Tasks) {
    let config = node.options.startup_config();
    let states = [State::Offline, State::BelowMinimum, State::Reassigning];
    let partition_log = PartitionLog {
        node_id: node.id,
        logs_all: config.roles.controller,
        default_min_isr: config.min_insync_replicas,
        affected: states.map(|state| (state, watch::Sender::default())),
    };
    for (state, sender) in &partition_log.affected {
        let state = *state;
        let replicas = replicas.cloned();
        let observed = sender.subscribe();
        let logged = sender.subscribe();
        let observe = move || (!observed.borrow().is_empty()).then_some(());
        let log = move |holds: Option<()>, seconds| match holds {
            Some(()) => {
                let affected = logged.borrow().clone();
                log_state(state, &affected, replicas.as_deref(), seconds);
            }
            None => log_end(state, seconds),
        };
        let lasting = log_while_it_lasts(sender.subscribe(), DELAY, observe, log);
        tasks.spawn_until_stopped("log-partition-state", lasting);
    }
    tasks.spawn_until_stopped("log-partitions", partition_log.follow(node.quorum.clone()));
}

impl PartitionLog {
    async fn follow(self, quorum: QuorumView) {
        let mut images = quorum.image();
        let mut before = Arc::default();
        loop {
            let published = images.borrow_and_update().clone();
            // The changes that a starting node reads from the log are history.
            if !quorum.is_caught_up(&published) {
                // The leader's high watermark may arrive after the image that reaches it.
                tokio::select! {
                    biased;
                    changed = images.changed() => if changed.is_err() { return },
                    () = clock::sleep(CATCH_UP_CHECK) => {}
                }
                continue;
            }
            self.compare(&before, &published.image);
            before = published.image;
            clock::sleep(PAUSE).await;
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    /// Logs the partitions that differ between two images, and updates `affected`.
    fn compare(&self, before: &MetadataImage, after: &MetadataImage) {
        let options = after.configs.changed_since(&before.configs);
        let replaced = after.topics.replaced_since(&before.topics);
        if options.is_empty() && replaced.is_empty() {
            return;
        }
        let present = |id: &TopicId| after.topics.topic_by_id(*id);
        // A broker option may change the default `min.insync.replicas` of every topic.
        let mut changed: Vec<_> = if options.iter().any(|it| it.kind == ResourceType::Broker) {
            after.topics.iter().collect()
        } else {
            replaced.iter().filter_map(present).collect()
        };
        let of_topics = options.iter().filter(|it| it.kind == ResourceType::Topic);
        changed.extend(of_topics.filter_map(|it| after.topics.topic_by_name(&it.name)));
        changed.sort_unstable_by_key(|topic| &topic.name);
        changed.dedup_by_key(|topic| topic.id);

        for topic in &changed {
            if let Some(old) = before.topics.topic_by_id(topic.id) {
                self.log_changes(old, topic, after);
            }
        }
        for (state, sender) in &self.affected {
            sender.send_modify(|affected| {
                affected.retain(|(_, id), _| after.topics.topic_by_id(*id).is_some());
                for topic in &changed {
                    let key = (topic.name.clone(), topic.id);
                    let indexes = self.partitions_in(*state, topic, after);
                    if indexes.is_empty() {
                        affected.remove(&key)
                    } else {
                        affected.insert(key, (Arc::clone(topic), indexes))
                    };
                }
            });
        }
    }

    fn log_changes(&self, old: &Topic, topic: &Topic, image: &MetadataImage) {
        for (index, after) in &topic.partitions {
            if let Some(before) = old.partitions.get(index)
                && !Arc::ptr_eq(before, after)
                && (self.is_logged(before) || self.is_logged(after))
            {
                let name = TopicPartition::new(topic.name.clone(), *index);
                log_change(&name, before, after, image);
            }
        }
    }

    fn partitions_in(&self, state: State, topic: &Topic, image: &MetadataImage) -> Vec<i32> {
        let min_isr = image.topic_option(&topic.name, self.node_id, "min.insync.replicas");
        let min_isr = min_isr.and_then(|value| value.trim().parse().ok());
        let min_isr = usize::try_from(min_isr.unwrap_or(self.default_min_isr)).unwrap_or(1);
        let is_in_state = |it: &Partition| match state {
            State::Offline => !it.has_leader(),
            State::BelowMinimum => it.has_leader() && it.isr.len() < min_isr.min(it.replicas.len()),
            State::Reassigning => it.is_reassigning(),
        };
        let partitions = topic.partitions.iter();
        let partitions = partitions.filter(|(_, it)| self.is_logged(it) && is_in_state(it));
        partitions.map(|(index, _)| *index).collect()
    }

    fn is_logged(&self, partition: &Partition) -> bool {
        self.logs_all || partition.replicas.contains(&self.node_id)
    }
}

fn log_state(state: State, affected: &Affected, replicas: Option<&ReplicaManager>, seconds: u64) {
    let all = affected.values();
    let all = all.flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)));
    let name = |(topic, index): (&Arc<Topic>, i32)| TopicPartition::new(topic.name.clone(), index);
    let names: Examples = all.clone().map(name).collect();
    let partitions = names.count();
    let names = names.text();
    match state {
        State::Offline => {
            let offline = all.map(|(topic, index)| &topic.partitions[&index]);
            let candidates = offline.flat_map(|it| [&it.isr, &it.elr, &it.last_known_elr]);
            let candidates = BTreeSet::from_iter(candidates.flatten().copied());
            let needed_brokers = NodeId::list(&Vec::from_iter(candidates));
            warn!(
                partitions,
                seconds, names, needed_brokers, "partitions are offline: they have no leader"
            );
        }
        State::BelowMinimum => warn!(
            partitions,
            seconds, names, "partitions are below min.insync.replicas: writes with acks=all fail"
        ),
        State::Reassigning => {
            let mut replicas_left = 0;
            let mut records_left = None::<i64>;
            for (topic, index) in all {
                let partition = &topic.partitions[&index];
                let adding = partition.adding.iter();
                for new in adding.filter(|id| !partition.isr.contains(id)) {
                    replicas_left += 1;
                    let local = replicas.and_then(|it| it.partition(topic.id, index));
                    if let Some(lag) = local.and_then(|it| it.follower_lag(*new)) {
                        *records_left.get_or_insert(0) += lag;
                    }
                }
            }
            info!(
                partitions,
                replicas_left, records_left, seconds, names, "partitions are being reassigned"
            );
        }
    }
}

fn log_end(state: State, seconds: u64) {
    match state {
        State::Offline => info!(seconds, "no partition is offline any more"),
        State::BelowMinimum => info!(seconds, "no partition is below its minimum any more"),
        State::Reassigning => info!(seconds, "all reassignments have ended"),
    }
}
