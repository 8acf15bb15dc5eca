//! Gives each chosen topic of the source a linked copy at the target, with its partitions and
//! options, and hands its leaders to the copiers.

use std::collections::{BTreeMap, BTreeSet};

use crate::copies::{Shared, TopicCopy};
use crate::options::WantedOptions;
use crate::problems::{Problems, refused};
use crate::progress::Progress;
use crate::side::{Leader, Side};
use barnabas_admin::Mode;
use barnabas_admin::configs::{ConfigChange, Entry, Keys, Resource};
use barnabas_admin::records::FetchLimits;
use barnabas_admin::topics::{NewPartitions, NewTopic, OverQuota};
use barnabas_base::TopicId;
use barnabas_base::logging::info;
use barnabas_client::{LATEST, Target};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::{LinkAction, LinkChange, LinkState, MirroredTopic, Source};

const LOGGER: &str = "barnabas::mirror";

/// The topics in one request about options, whose response has dozens of entries for each.
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
/// Some hosted services list one replica, since they keep their records in a store.
const REPLICAS_MIN: usize = 3;
/// The partitions in one request that creates topics. The controller refuses 10,000.
const NEW_PARTITIONS_MAX: usize = 4000;

pub(crate) const CREATED_AGAIN: &str = "the source was deleted and created again. Delete the copy \
    to get the new records, or promote it with --allow-loss to keep the old ones";
pub(crate) const MORE_PARTITIONS: &str =
    "the copy has more partitions than the source, so keys will change their partitions";

pub(crate) struct TopicKeeper {
    pub(crate) source: Side,
    pub(crate) target: Side,
    /// The links of the target as of the last look.
    pub(crate) links: BTreeMap<String, MirroredTopic>,
    /// The copies whose options were compared since the last refresh, with the problem if any.
    compared: BTreeMap<TopicId, Option<String>>,
    /// The topics that could not be linked since the last refresh.
    refused: Problems,
    /// The topics that this process has seen promoted. If one is deleted and created again, that is
    /// the work of its new owners.
    promoted: BTreeSet<String>,
    /// The topics of the source that are copies of the target's, as of the last look for obstacles.
    pub(crate) own_copies: BTreeSet<String>,
}

impl TopicKeeper {
    pub(crate) fn new(source: Side, target: Side) -> Self {
        Self {
            source,
            target,
            links: BTreeMap::new(),
            compared: BTreeMap::new(),
            refused: Problems::new(),
            promoted: BTreeSet::new(),
            own_copies: BTreeSet::new(),
        }
    }

    /// Makes the next look compare all options, and try the refused topics again.
    pub(crate) fn refresh(&mut self) {
        self.compared.clear();
        self.refused.clear();
        self.own_copies.clear();
    }

    /// Reads the topics of both sides. What is known of the source stays if it does not respond.
    pub(crate) async fn read(&mut self) -> Result<(), String> {
        self.read_target().await?;
        self.source.refresh().await?;
        let source = &self.source.layout;
        let target = &self.target.layout;
        // Images and guides hand out the same cluster id, so the id alone proves nothing.
        if source.cluster_id == target.cluster_id && source.brokers == target.brokers {
            return Err("the source and the target are the same cluster".to_owned());
        }
        Ok(())
    }

    async fn read_target(&mut self) -> Result<(), String> {
        self.target.refresh().await?;
        self.links = self.target.links().await?;
        let promoted = self
            .links
            .values()
            .filter(|it| it.link.state == LinkState::Promoted);
        self.promoted.extend(promoted.map(|it| it.name.clone()));
        Ok(())
    }

    /// The chosen topics of the source.
    pub(crate) fn chosen(&self, shared: &Shared) -> Vec<String> {
        let topics = self.source.layout.topics.iter();
        let ready = topics
            .filter(|(_, it)| !it.leaders.is_empty())
            .map(|it| it.0);
        ready
            .filter(|it| shared.settings.topics.contains_topic(it))
            .cloned()
            .collect()
    }

    /// The chosen topics that are copied from this source, or were until it lost them.
    pub(crate) fn linked<'a>(
        &'a self,
        shared: &'a Shared,
    ) -> impl Iterator<Item = &'a MirroredTopic> {
        self.links.values().filter(|it| {
            it.link.state == LinkState::Copying
                && it.link.source.cluster_id == self.source.layout.cluster_id
                && shared.settings.topics.contains_topic(&it.name)
        })
    }

    /// The chosen topics that cannot be read, or that the target has for another purpose.
    pub(crate) async fn find_obstacles(
        &mut self,
        shared: &Shared,
        names: &[String],
    ) -> Result<Problems, String> {
        let has_opposite = self.find_own_copies(shared).await?;
        let mut problems = self.find_unreadable(names).await?;
        let mut unlinked = Vec::new();
        for name in names {
            let original = &self.source.layout.topics[name];
            let present = self.target.layout.topics.get(name);
            match self.links.get(name).map(|it| &it.link) {
                Some(link) if link.source.cluster_id != self.source.layout.cluster_id => {
                    let id = &link.source.cluster_id;
                    let why = format!("the target has it as a copy from another cluster, {id}");
                    problems.insert(name.clone(), why);
                }
                None if self.own_copies.contains(name) => {}
                None if present.is_some() && has_opposite => {
                    let why = "both sides have it, and topics are mirrored in the other direction too, \
                               so the one at the target may be the original. If it is not, delete it there";
                    problems.insert(name.clone(), why.to_owned());
                }
                None if present.is_some_and(|it| it.id == original.id) => {
                    let why = "both sides have it with the same id: are they the same cluster?";
                    problems.insert(name.clone(), why.to_owned());
                }
                None if present.is_some_and(|it| it.leaders.len() > original.leaders.len()) => {
                    let why = "the target has a topic of this name with more partitions, in which keys \
                               would change their places. Delete that one";
                    problems.insert(name.clone(), why.to_owned());
                }
                None => unlinked.extend(self.target.layout.partitions_of(name)),
                Some(_) => {}
            }
        }
        if unlinked.is_empty() {
            return Ok(problems);
        }
        let ends = self.target.admin.list_offsets(&unlinked, LATEST).await;
        let ends = ends.map_err(|why| self.target.failure(&why))?;
        // The records may be from another mirror, which has linked the topic meanwhile.
        self.links = self.target.links().await?;
        for ((name, _), end) in ends {
            let why = match end {
                _ if self.links.contains_key(&name) => continue,
                Ok(0) => continue,
                Ok(_) => "the target has a topic of this name with records of its own. Are the two \
                          sides exchanged? If the source is its promoted copy, run `barnabas mirror \
                          reverse`. Otherwise delete that topic, or leave it out with --exclude-topics"
                    .to_owned(),
                Err(why) => refused("the target cannot say whether it is empty", &why),
            };
            problems.insert(name, why);
        }
        Ok(problems)
    }

    /// Finds the topics that another mirror copies from the target to the source, and returns whether
    /// there are any. To copy one back would close its original to its producers.
    async fn find_own_copies(&mut self, shared: &Shared) -> Result<bool, String> {
        let mut links = self.source.links_if_any(&shared.settings.source).await?;
        let target = &self.target.layout;
        let has_own_id = target.cluster_id != self.source.layout.cluster_id;
        links.retain(|name, it| {
            let is_from_target = target.has_source(name, &it.link.source)
                || (has_own_id && it.link.source.cluster_id == target.cluster_id);
            is_from_target && it.link.state != LinkState::Promoted
        });
        self.own_copies = links.into_keys().collect();
        Ok(!self.own_copies.is_empty())
    }

    async fn find_unreadable(&mut self, names: &[String]) -> Result<Problems, String> {
        let mut problems = Problems::new();
        // Every broker checks the right before it looks for the partition or the offset.
        let probes = Vec::from_iter(names.iter().map(|it| ((it.clone(), 0), i64::MAX)));
        let limits = FetchLimits {
            response_bytes: 1,
            partition_bytes: 1,
            wait_ms: 0,
        };
        for part in probes.chunks(TOPICS_PER_REQUEST) {
            let fetched = self.source.admin.fetch_at(Target::Any, part, limits).await;
            for ((name, _), result) in fetched.map_err(|why| self.source.failure(&why))? {
                if result.is_err_and(|it| it.code == ErrorCode::TopicAuthorizationFailed) {
                    problems.insert(name, "the mirror needs Read on it at the source".to_owned());
                }
            }
        }
        Ok(problems)
    }

    /// Links new topics, adds partitions and follows options. Returns all that is wrong with topics.
    pub(crate) async fn align(&mut self, shared: &Shared) -> Result<Problems, String> {
        let mut new = self.chosen(shared);
        let is_ours = |it: &MirroredTopic| {
            it.link.source.cluster_id == self.source.layout.cluster_id
                || it.link.state == LinkState::Promoted
        };
        new.retain(|it| !self.links.get(it).is_some_and(is_ours) && !self.refused.contains_key(it));
        new.retain(|it| !self.promoted.contains(it) && !self.own_copies.contains(it));
        if !new.is_empty() {
            let obstacles = self.find_obstacles(shared, &new).await?;
            new.retain(|it| !self.own_copies.contains(it));
            self.refused.extend(obstacles);
            self.create(shared, &new).await?;
            self.link(&new).await?;
        }
        let mut problems = self.add_partitions(shared).await?;
        self.follow_options(shared).await?;
        for topic in self.linked(shared) {
            let mismatch = self.compared.get(&topic.id).cloned().flatten();
            let problem = self.stop_of(topic).or(mismatch);
            problems.extend(problem.map(|why| (topic.name.clone(), why)));
        }
        let linked = BTreeSet::from_iter(self.linked(shared).map(|it| it.name.clone()));
        let at_source = &self.source.layout.topics;
        self.refused
            .retain(|name, _| !linked.contains(name) && at_source.contains_key(name));
        problems.extend(self.refused.clone());
        Ok(problems)
    }

    async fn create(&mut self, shared: &Shared, names: &[String]) -> Result<(), String> {
        let is_missing = |it: &&String| {
            !self.target.layout.topics.contains_key(*it) && !self.refused.contains_key(*it)
        };
        let missing = Vec::from_iter(names.iter().filter(is_missing).cloned());
        let largest = missing
            .iter()
            .map(|it| self.source.layout.topics[it].leaders.len())
            .max();
        let count = (NEW_PARTITIONS_MAX / largest.unwrap_or(1)).clamp(1, TOPICS_PER_REQUEST);
        for part in missing.chunks(count) {
            // A broker that restarts just now must not cost a copy one of its replicas for good.
            let described = self.target.admin.describe_cluster(true).await;
            let brokers = described
                .map_err(|why| self.target.failure(&why))?
                .nodes
                .len();
            let mut topics = Vec::new();
            for (name, options) in part.iter().zip(options_of(&mut self.source, part).await?) {
                match options {
                    Ok(options) => topics.push(self.new_topic(shared, name, &options, brokers)),
                    Err(why) => drop(self.refused.insert(name.clone(), why)),
                }
            }
            let created = self
                .target
                .admin
                .create_topics(&topics, Mode::Execute, OverQuota::Delay);
            let created = created.await.map_err(|why| self.target.failure(&why))?;
            for (topic, outcome) in topics.into_iter().zip(created) {
                // If it exists, another mirror was quicker.
                if let Some(why) = outcome
                    .err()
                    .filter(|it| it.code != ErrorCode::TopicAlreadyExists)
                {
                    let why = refused("it cannot be created at the target", &why);
                    self.refused.insert(topic.name, why);
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        self.read_target().await
    }

    fn new_topic(
        &self,
        shared: &Shared,
        name: &str,
        options: &[Entry],
        brokers: usize,
    ) -> NewTopic {
        let original = &self.source.layout.topics[name];
        let replicas = original.replicas.max(REPLICAS_MIN).min(brokers);
        let settings = &shared.settings;
        NewTopic {
            name: name.to_owned(),
            partitions: original.leaders.len().try_into().ok(),
            replicas: settings
                .replication_factor
                .or_else(|| replicas.try_into().ok()),
            assignment: Vec::new(),
            options: WantedOptions::new(options, &settings.topic_options).for_new_topic(),
        }
    }

    async fn link(&mut self, names: &[String]) -> Result<(), String> {
        let mut changed = Vec::new();
        let mut changes = Vec::new();
        for name in names.iter().filter(|it| !self.refused.contains_key(*it)) {
            // A topic that the metadata does not list yet is linked at the next look.
            if let Some(copy) = self.target.layout.topics.get(name) {
                let change = LinkChange {
                    topic: copy.id,
                    action: LinkAction::Begin,
                    source: Source {
                        cluster_id: self.source.layout.cluster_id.clone(),
                        topic_id: self.source.layout.topics[name].id,
                    },
                    generation: 1,
                    forks: Vec::new(),
                };
                changed.push(name);
                changes.push((change, copy.leaders.len()));
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        let linked = self.target.alter_links(&changes).await?;
        for (name, outcome) in changed.into_iter().zip(linked) {
            if let Err(why) = outcome {
                let why = refused("the target does not take it as a copy", &why);
                self.refused.insert(name.clone(), why);
            }
        }
        self.read_target().await
    }

    async fn add_partitions(&mut self, shared: &Shared) -> Result<Problems, String> {
        let count =
            |side: &Side, name: &str| side.layout.topics.get(name).map(|it| it.leaders.len());
        let mut problems = Problems::new();
        let mut grown = Vec::new();
        for topic in self.linked(shared).filter(|it| self.stop_of(it).is_none()) {
            let wanted = count(&self.source, &topic.name).unwrap_or(0);
            if count(&self.target, &topic.name).is_some_and(|it| it < wanted) {
                grown.push(NewPartitions {
                    topic: topic.name.clone(),
                    total: wanted.try_into().unwrap_or(i32::MAX),
                    assignment: None,
                });
            } else if count(&self.target, &topic.name).is_some_and(|it| it > wanted) {
                problems.insert(topic.name.clone(), MORE_PARTITIONS.to_owned());
            }
        }
        if grown.is_empty() {
            return Ok(problems);
        }
        let added = self
            .target
            .admin
            .create_partitions(&grown, Mode::Execute, OverQuota::Delay);
        let added = added.await.map_err(|why| self.target.failure(&why))?;
        for (topic, outcome) in grown.into_iter().zip(added) {
            if let Err(why) = outcome {
                problems.insert(topic.topic, refused("it gets no new partitions", &why));
            }
        }
        self.read_target().await?;
        Ok(problems)
    }

    async fn follow_options(&mut self, shared: &Shared) -> Result<(), String> {
        let is_due =
            |it: &&MirroredTopic| !self.compared.contains_key(&it.id) && self.stop_of(it).is_none();
        let due = self.linked(shared).filter(is_due);
        let due = Vec::from_iter(due.map(|it| (it.id, it.name.clone())));
        for part in due.chunks(TOPICS_PER_REQUEST) {
            let names = Vec::from_iter(part.iter().map(|it| it.1.clone()));
            let originals = options_of(&mut self.source, &names).await?;
            let copies = options_of(&mut self.target, &names).await?;
            let mut changed = Vec::new();
            let mut changes = Vec::new();
            for (((id, name), original), copy) in part.iter().zip(originals).zip(copies) {
                let values = original.and_then(|it| {
                    Ok(WantedOptions::new(&it, &shared.settings.topic_options).changes(&copy?))
                });
                match values {
                    Ok(values) if !values.is_empty() => {
                        let resource = Resource::topic(name);
                        changed.push(*id);
                        changes.push(ConfigChange { resource, values });
                    }
                    values => drop(self.compared.insert(*id, values.err())),
                }
            }
            let altered = self
                .target
                .admin
                .alter_configs(&changes, Mode::Execute)
                .await;
            for (id, outcome) in changed
                .into_iter()
                .zip(altered.map_err(|why| self.target.failure(&why))?)
            {
                let problem = outcome
                    .err()
                    .map(|why| refused("its options cannot be set", &why));
                self.compared.insert(id, problem);
            }
        }
        Ok(())
    }

    /// Why a linked topic is not copied any more.
    fn stop_of(&self, topic: &MirroredTopic) -> Option<String> {
        let why = if !self.source.layout.topics.contains_key(&topic.name) {
            "the source does not list it: it was deleted, or the mirror may not describe it"
        } else if !self
            .source
            .layout
            .has_source(&topic.name, &topic.link.source)
        {
            CREATED_AGAIN
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    /// Hands the linked topics and their leaders to the other parts of the mirror.
    pub(crate) fn publish(&self, shared: &Shared, problems: Option<&Problems>) {
        let mut copies = shared.copies.lock();
        copies
            .source_brokers
            .clone_from(&self.source.layout.brokers);
        copies
            .target_brokers
            .clone_from(&self.target.layout.brokers);
        if problems.is_some() {
            copies.refused.clone_from(&self.refused);
        }
        let mut current = BTreeSet::new();
        for topic in self.linked(shared) {
            let stop = self.stop_of(topic);
            // Records must not arrive before the retention of their source.
            let is_ready = stop.is_some() || self.compared.contains_key(&topic.id);
            let known = copies.topics.get(&topic.id);
            if known.is_none_or(|it| it.generation != topic.link.generation) {
                if !is_ready {
                    continue;
                }
                info!("copying the topic {}", topic.name);
                let copy = TopicCopy::new(topic, shared.settings.waits_for_acls);
                copies.topics.insert(topic.id, copy);
            }
            current.insert(topic.id);
            let Some(copy) = copies.topics.get_mut(&topic.id) else {
                continue;
            };
            if let Some(problems) = problems {
                copy.mismatch = problems.get(&topic.name).cloned();
            }
            self.route(copy, stop);
        }
        copies.topics.retain(|id, it| {
            let is_current = current.contains(id);
            if !is_current {
                info!(
                    "the topic {} is being promoted or was deleted, and is left alone",
                    it.name
                );
            }
            is_current
        });
        shared.new_metadata.notify_waiters();
    }

    fn route(&self, copy: &mut TopicCopy, stop: Option<String>) {
        let original = self
            .source
            .layout
            .topics
            .get(&*copy.name)
            .filter(|_| stop.is_none());
        let targets = self.target.layout.topics.get(&*copy.name);
        let targets = targets.map_or(&[][..], |it| &it.leaders);
        if let Some(original) = original {
            copy.source_id = original.id;
        }
        let count = original.map_or(targets.len(), |it| it.leaders.len());
        copy.partitions
            .resize_with(count.max(copy.partitions.len()), Progress::default);
        for (index, progress) in copy.partitions.iter_mut().enumerate() {
            let at = |leaders: &[Leader]| leaders.get(index).copied().unwrap_or(Leader::UNKNOWN);
            let source = original.map_or(Leader::UNKNOWN, |it| at(&it.leaders));
            progress.set_leaders(source, at(targets));
        }
        copy.stop = stop;
    }
}

impl TopicCopy {
    fn new(topic: &MirroredTopic, waits_for_acls: bool) -> Self {
        Self {
            name: topic.name.as_str().into(),
            source_id: topic.link.source.topic_id,
            generation: topic.link.generation,
            partitions: Vec::new(),
            stop: None,
            waits_for_acls,
            mismatch: None,
            groups: BTreeMap::new(),
        }
    }
}

/// All options of each of these topics.
pub(crate) async fn options_of(
    side: &mut Side,
    names: &[String],
) -> Result<Vec<Result<Vec<Entry>, String>>, String> {
    let resources = Vec::from_iter(names.iter().map(Resource::topic));
    let described = side.admin.describe_configs(&resources, Keys::All).await;
    let described = described.map_err(|why| side.failure(&why))?.into_iter();
    Ok(described
        .map(|it| it.map_err(|why| unreadable_options(side, &why)))
        .collect())
}

fn unreadable_options(side: &Side, why: &Refusal) -> String {
    if why.code == ErrorCode::TopicAuthorizationFailed {
        format!("the mirror needs DescribeConfigs on it at {}", side.name)
    } else {
        refused(&format!("its options cannot be read at {}", side.name), why)
    }
}
