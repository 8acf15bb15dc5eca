//! Reads the layout (the brokers, and the replicas and sizes of all partitions) from samples of the
//! cluster's state. A plan is never made from a partial view.

use std::collections::BTreeSet;
use std::time::Duration;

use barnabas_admin::planner::model::{
    Broker, Goal, Layout, Partition, Topic, id_list, partition_name,
};
use barnabas_admin::sampling::sample::{self, BrokerState, Sample};
use barnabas_admin::sampling::sampler::Sampler;
use barnabas_base::examples::Examples;
use barnabas_base::text::printable;
use barnabas_os::clock;

/// The number of samples within which a new topic or leader must have become known to its brokers.
const ATTEMPTS: usize = 12;
const PAUSE: Duration = Duration::from_millis(250);

/// Partition sizes are capped at this value, 8.8 TB, so that their sum per broker cannot overflow.
const PARTITION_BYTES_MAX: f64 = (1_u64 << 43) as f64;

/// The topics that are missing from a layout of the whole cluster, because the user may not
/// describe them.
#[derive(Debug, Default)]
pub(super) struct Hidden {
    pub(super) all: BTreeSet<String>,
    /// Those that have, or may have, a replica on a drained broker.
    pub(super) on_drained: BTreeSet<String>,
    /// Whether a drained broker may also have replicas of hidden topics whose names are unknown.
    pub(super) may_be_more: bool,
}

/// Reads the brokers and these topics, or all topics if the list is empty.
pub(super) async fn read(
    sampler: &mut Sampler,
    topics: &[String],
    drained: &BTreeSet<i32>,
) -> Result<(Layout, Hidden), String> {
    let mut sample = sampler.sample().await?;
    let mut attempts = 0;
    loop {
        let later = sampler.sample().await?;
        // A reassignment that ends within a sample leaves its old and its new replicas in it, as
        // if the partition had a higher replication factor.
        let layout = if has_same_replicas(&sample, &later) {
            layout(&sample, topics)
        } else {
            Err("the replicas keep changing; is another reassignment running?".to_owned())
        };
        attempts += 1;
        if layout.is_ok() || attempts == ATTEMPTS {
            return if topics.is_empty() {
                Ok((layout?, find_hidden(sampler, &sample, drained).await))
            } else {
                Ok((layout?, Hidden::default()))
            };
        }
        clock::sleep(PAUSE).await;
        sample = later;
    }
}

/// Finds the topics that the user may not describe, and those of them on the `drained` brokers.
async fn find_hidden(sampler: &mut Sampler, sample: &Sample, drained: &BTreeSet<i32>) -> Hidden {
    let mut hidden = Hidden::default();
    for (name, holders) in &sample.hidden_topics {
        hidden.all.insert(name.clone());
        if !holders.is_disjoint(drained) {
            hidden.on_drained.insert(name.clone());
        }
    }
    // A broker that is down lists no replicas, so any hidden topic may have one there.
    if !drained.is_subset(&sample.listed_brokers) {
        let listed = sampler.all_hidden_topics(sample).await;
        hidden.may_be_more = listed.is_none();
        hidden.all.extend(listed.into_iter().flatten());
        hidden.on_drained = hidden.all.clone();
    }
    hidden
}

impl Hidden {
    /// Fails if the hidden topics make the goal unreachable.
    pub(super) fn check(&self, goal: &Goal) -> Result<(), String> {
        let (names, what) = if !self.on_drained.is_empty() {
            (&self.on_drained, "replicas may stay on the drained brokers")
        } else if !self.all.is_empty() && goal.replication_factor.is_some() {
            (&self.all, "topics would keep their replication factor")
        } else {
            return Ok(());
        };
        Err(format!(
            "{what}, because the permission Describe is missing on: {}; grant it, or name the \
             other topics with --topics",
            examples(names)
        ))
    }

    /// The line that names what a plan leaves out.
    pub(super) fn warning(&self) -> Option<String> {
        (!self.all.is_empty()).then(|| {
            let names = examples(&self.all);
            format!("warning: topics without the permission Describe are left out: {names}")
        })
    }
}

fn examples(names: &BTreeSet<String>) -> String {
    printable(&Examples::from_iter(names).to_string())
}

/// Whether no partition that is in both samples has changed its replicas.
fn has_same_replicas(earlier: &Sample, later: &Sample) -> bool {
    earlier.topics.iter().all(|(name, topic)| {
        let later = later.topics.get(name);
        let mut pairs = topic
            .partitions
            .values()
            .zip(later.iter().flat_map(|it| it.partitions.values()));
        pairs.all(|(earlier, later)| earlier.replicas == later.replicas)
    })
}

/// The layout in a sample, or the reason why the sample does not suffice for a plan.
pub(super) fn layout(sample: &Sample, topics: &[String]) -> Result<Layout, String> {
    // Appends the sample's failed requests to an error, because they may be its cause.
    let unknown = |what: String| {
        let reasons = [what].into_iter().chain(sample.gaps.lines());
        reasons.collect::<Vec<_>>().join("\n  ")
    };
    if let Some(name) = topics.iter().find(|it| !sample.topics.contains_key(*it)) {
        return Err(unknown(format!(
            "the cluster has no topic \"{}\"",
            printable(name)
        )));
    }
    if sample.lacks_reassignments {
        return Err(unknown("the running reassignments are unknown".to_owned()));
    }
    let brokers = sample.brokers.keys().map(|id| (*id, broker(sample, *id)));
    let mut layout = Layout {
        brokers: brokers.collect(),
        ..Layout::default()
    };
    let selected: BTreeSet<&String> = topics.iter().collect();
    let is_selected = |name| selected.is_empty() || selected.contains(name);
    for (name, topic) in sample.topics.iter().filter(|(name, _)| is_selected(*name)) {
        let Some(config) = topic.config else {
            return Err(unknown(format!(
                "the options of the topic {} are unknown",
                printable(name)
            )));
        };
        for (index, sampled) in &topic.partitions {
            let name = || partition_name(name, *index);
            let Some(leader) = sampled.leader.filter(|_| !sampled.replicas.is_empty()) else {
                let brokers = id_list(sampled.replicas.iter().copied());
                return Err(format!(
                    "{} is offline, so it cannot be copied; start its brokers ({brokers}), or \
                     leave the topic out with --topics",
                    name()
                ));
            };
            let Some(size) = sampled.size else {
                let mut what = format!("the size of {} on broker {leader} is unknown", name());
                if let Some(BrokerState::Unreachable(why)) = sample.brokers.get(&leader) {
                    what += &format!(": {why}");
                }
                return Err(unknown(what));
            };
            layout.partitions.push(Partition {
                topic: layout.topics.len(),
                index: *index,
                leader,
                ..replicas_and_bytes(sampled, size)
            });
        }
        layout.topics.push(Topic {
            name: name.clone(),
            id: topic.id,
            min_insync_replicas: config.min_insync_replicas,
        });
    }
    Ok(layout)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the size is a whole number, and limited"
)]
/// Creates a partition with only its replicas and size set. The caller fills in the rest.
fn replicas_and_bytes(sampled: &sample::Partition, size: f64) -> Partition {
    let replicas = sampled.replicas.iter().copied();
    Partition {
        replicas: replicas
            .filter(|id| !sampled.removing.contains(id))
            .collect(),
        adding: sampled.adding.clone(),
        removing: sampled.removing.clone(),
        bytes: size.min(PARTITION_BYTES_MAX) as i64,
        ..Partition::default()
    }
}

fn broker(sample: &Sample, id: i32) -> Broker {
    let disks = sample.disks.iter().filter(|disk| disk.broker == id);
    let free = disks.map(|disk| disk.total_bytes * (1.0 - disk.occupancy));
    Broker {
        rack: sample.racks.get(&id).cloned(),
        is_up: sample.brokers.get(&id) == Some(&BrokerState::Reachable),
        free_bytes: free.reduce(|sum, bytes| sum + bytes),
    }
}
