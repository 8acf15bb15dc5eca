//! Starts the parts of a mirror, and keeps them running.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::copier::copy_from;
use crate::copies::{Copies, Shared};
use crate::groups::{GroupKeeper, OffsetWriter, check_named_groups, groups_of, read_offsets};
use crate::problems::{NAMED_PROBLEMS_MAX, Problems, describe, fail_on, refused};
use crate::progress::Progress;
use crate::reporter::report_to;
use crate::settings::{INTERVALS_PER_REFRESH, Settings};
use crate::side::Side;
use crate::topics::TopicKeeper;
use barnabas_base::logging::warn;
use barnabas_client::Target;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::{Append, GroupOffsets, LinkState};

const LOGGER: &str = "barnabas::mirror";

/// The least time between two looks at the metadata, however many requests fail.
const METADATA_PAUSE: Duration = Duration::from_millis(200);

/// A mirror that has passed the checks of its start.
pub struct Mirror {
    shared: Arc<Shared>,
    topics: TopicKeeper,
    groups: GroupKeeper,
}

impl Mirror {
    /// Connects to both sides, and links the chosen topics.
    ///
    /// A topic that cannot be copied fails the first start. It fails a later one only if no topic
    /// can be copied, so that one new topic does not keep a service from restarting.
    pub fn start(settings: Settings) -> BoxFuture<'static, Result<Self, String>> {
        Box::pin(async move {
            let mut source = Side::source(&settings.source).await?;
            check_named_groups(&mut source, &settings.groups).await?;
            let target = Side::target(&settings.target).await?;
            let groups = GroupKeeper::new(
                Side::source(&settings.source).await?,
                Side::target(&settings.target).await?,
            );
            let mut mirror = Self {
                topics: TopicKeeper::new(source, target),
                groups,
                shared: Arc::new(Shared {
                    settings,
                    copies: Default::default(),
                    stale_metadata: Default::default(),
                    new_metadata: Default::default(),
                }),
            };
            mirror.check_and_link().await?;
            Ok(mirror)
        })
    }

    async fn check_and_link(&mut self) -> Result<(), String> {
        let shared = &self.shared;
        let topics = &mut self.topics;
        topics.read().await?;
        let source_id = &topics.source.layout.cluster_id;
        let mut links = topics.links.values();
        let is_first = !links.any(|it| {
            it.link.source.cluster_id == *source_id
                && shared.settings.topics.contains_topic(&it.name)
        });
        let mut chosen = topics.chosen(shared);
        chosen.retain(|it| {
            topics
                .links
                .get(it)
                .is_none_or(|it| it.link.state == LinkState::Copying)
        });
        let mut problems = find_hidden(topics, shared).await?;
        problems.extend(topics.find_obstacles(shared, &chosen).await?);
        if is_first && problems.is_empty() {
            problems.extend(find_refused_groups(topics, shared, &chosen).await?);
        }
        let check = |problems: &Problems| {
            let is_hopeless = chosen.iter().all(|it| problems.contains_key(it));
            if !problems.is_empty() && (is_first || is_hopeless) {
                return fail_on(problems);
            }
            Ok(())
        };
        check(&problems)?;
        let mut aligned = topics.align(shared).await?;
        topics.publish(shared, Some(&aligned));
        // A topic that its source has lost is reported while the mirror runs.
        aligned.retain(|name, _| is_first || !topics.links.contains_key(name));
        problems.extend(aligned);
        problems.extend(find_unwritable(topics, shared).await?);
        check(&problems)?;
        let mut promoted = topics.chosen(shared);
        promoted.retain(|it| {
            topics
                .links
                .get(it)
                .is_some_and(|it| it.link.state == LinkState::Promoted)
        });
        if !promoted.is_empty() {
            promoted.truncate(NAMED_PROBLEMS_MAX);
            warn!(
                "topics that are promoted at the target are not copied, such as {}. To make them \
                 copies again, run `barnabas mirror reverse`",
                promoted.join(", ")
            );
        }
        if !chosen.is_empty() && chosen.iter().all(|it| topics.own_copies.contains(it)) {
            warn!(
                "the chosen topics of the source are copies of the target's, and are not copied \
                 back. Are --source-server and --bootstrap-server exchanged?"
            );
        }
        if topics.chosen(shared).is_empty() {
            warn!(
                "the source lists no topic that matches; the mirror waits for one. It sees only \
                 the topics that it may describe"
            );
        }
        Ok(())
    }

    pub fn handle(&self) -> MirrorHandle {
        MirrorHandle(self.shared.clone())
    }

    /// Copies until the future is dropped, which is safe at any time.
    pub fn run(self) -> BoxFuture<'static, Infallible> {
        let shared = self.shared;
        Box::pin(async move {
            let sources = |it: &Copies| it.source_brokers.keys().copied().collect();
            let targets = |it: &Copies| it.target_brokers.keys().copied().collect();
            tokio::select! {
                biased;
                never = keep_topics(&shared, self.topics) => never,
                never = keep_groups(&shared, self.groups) => never,
                never = for_each_broker(&shared, sources, copy_from) => never,
                never = for_each_broker(&shared, targets, report_to) => never,
            }
        })
    }
}

/// The view of a running mirror for the parts that copy other things than topics and groups.
pub struct MirrorHandle(Arc<Shared>);

/// The names of a mirror's topics.
#[derive(Clone, Default)]
pub struct CopiedTopics {
    pub copied: BTreeSet<String>,
    /// The copies whose source was deleted.
    pub lost: BTreeSet<String>,
}

impl MirrorHandle {
    pub fn copied_topics(&self) -> CopiedTopics {
        let mut topics = CopiedTopics::default();
        for topic in self.0.copies.lock().topics.values() {
            let names = match topic.stop {
                Some(_) => &mut topics.lost,
                None => &mut topics.copied,
            };
            names.insert(topic.name.to_string());
        }
        topics
    }

    /// Lets the `compared` topics have records, except for those that are `exposed` at the target.
    pub fn acls_compared(&self, compared: &BTreeSet<String>, exposed: &BTreeSet<String>) {
        let mut has_changed = false;
        for topic in self.0.copies.lock().topics.values_mut() {
            let must_wait = exposed.contains(&*topic.name);
            if compared.contains(&*topic.name) && topic.waits_for_acls != must_wait {
                topic.waits_for_acls = must_wait;
                // The batches that were on their way are dropped.
                topic.partitions.iter_mut().for_each(Progress::begin_again);
                has_changed = true;
            }
        }
        if has_changed {
            self.0.new_metadata.notify_waiters();
        }
    }

    /// Sets or clears the problem with one kind of things, which all topics then report.
    pub fn report(&self, kind: &'static str, problem: Option<String>) {
        self.0.copies.lock().report(kind, problem);
    }
}

/// The topics that are named literally, and that the mirror may not describe.
async fn find_hidden(topics: &mut TopicKeeper, shared: &Shared) -> Result<Problems, String> {
    let named = shared.settings.topics.literal_names();
    let missing = Vec::from_iter(named.filter(|it| !topics.source.layout.topics.contains_key(*it)));
    let listed = topics.source.admin.metadata(Some(&missing)).await;
    let mut problems = Problems::new();
    for topic in listed.map_err(|why| topics.source.failure(&why))?.topics {
        if topic.error == Some(ErrorCode::TopicAuthorizationFailed) {
            problems.insert(
                topic.name,
                "the mirror needs Read on it at the source".to_owned(),
            );
        } else if !topics.links.contains_key(&topic.name) {
            warn!("the source has no topic {} yet", topic.name);
        }
    }
    Ok(problems)
}

/// The topics with a group whose offsets the target does not let the mirror set.
async fn find_refused_groups(
    topics: &mut TopicKeeper,
    shared: &Shared,
    chosen: &[String],
) -> Result<Problems, String> {
    let is_chosen = |name: &str| chosen.binary_search_by(|it| it.as_str().cmp(name)).is_ok();
    let reading = read_offsets(&mut topics.source, &shared.settings.groups, &is_chosen).await;
    let found = groups_of(&reading.offsets);
    let named = shared.settings.groups.literal_names();
    for id in named.filter(|it| !found.contains(it)) {
        warn!("the group {id} has no offsets in the chosen topics at the source yet");
    }
    // These items name no topic, so they only test the right to the group.
    let probes = reading.offsets.keys().map(|(group, _)| GroupOffsets {
        group: group.clone(),
        ..GroupOffsets::default()
    });
    let probes = Vec::from_iter(probes);
    let outcomes = OffsetWriter::default()
        .write(&mut topics.target, &probes)
        .await;
    let mut problems = Problems::new();
    for ((group, topic), outcome) in reading
        .offsets
        .into_keys()
        .zip(outcomes.unwrap_or_default())
    {
        if outcome.is_err_and(|it| it.code == ErrorCode::GroupAuthorizationFailed) {
            let why = format!(
                "the mirror needs Read on its group {group} at the target, unless --exclude-groups \
                 leaves that out"
            );
            problems.insert(topic, why);
        }
    }
    Ok(problems)
}

/// The linked topics to which the mirror may not write. These appends name no partition, so they
/// only test the rights.
async fn find_unwritable(topics: &mut TopicKeeper, shared: &Shared) -> Result<Problems, String> {
    let linked = Vec::from_iter(topics.linked(shared).map(|it| it.name.clone()));
    let probes = topics.linked(shared).map(|it| Append {
        topic: it.id,
        partition: -1,
        ..Append::default()
    });
    let probes = Vec::from_iter(probes.map(|it| (it, Bytes::new())));
    let outcomes = topics
        .target
        .admin
        .mirror_records_at(Target::Any, probes)
        .await;
    let outcomes = outcomes.map_err(|why| topics.target.failure(&why))?;
    let denials = linked
        .into_iter()
        .zip(outcomes)
        .filter_map(|(name, outcome)| {
            let why = outcome
                .err()
                .filter(|it| it.code == ErrorCode::TopicAuthorizationFailed)?;
            Some((name, refused("it cannot be written at the target", &why)))
        });
    Ok(denials.collect())
}

async fn keep_topics(shared: &Shared, mut topics: TopicKeeper) -> Infallible {
    let interval = shared.settings.interval;
    let mut refreshed = clock::now();
    loop {
        clock::sleep(METADATA_PAUSE.min(interval)).await;
        let rest = interval.saturating_sub(METADATA_PAUSE);
        let _ = clock::timeout(rest, shared.stale_metadata.notified()).await;
        if clock::now() - refreshed >= interval * INTERVALS_PER_REFRESH {
            refreshed = clock::now();
            topics.refresh();
        }
        let read = topics.read().await;
        // New leaders must not wait for the creation of topics.
        topics.publish(shared, None);
        let aligned = match read {
            Ok(()) => topics.align(shared).await,
            Err(why) => Err(why),
        };
        topics.publish(shared, aligned.as_ref().ok());
        for line in aligned
            .as_ref()
            .map_or_else(|why| vec![why.clone()], describe)
        {
            warn!("{line}");
        }
        shared.copies.lock().outage = aligned.err();
    }
}

async fn keep_groups(shared: &Shared, mut groups: GroupKeeper) -> Infallible {
    let interval = shared.settings.interval;
    // The copiers find the ends of the copies first.
    clock::sleep(METADATA_PAUSE.min(interval)).await;
    loop {
        for _ in 0..INTERVALS_PER_REFRESH {
            for problem in groups.copy(shared).await.iter().take(NAMED_PROBLEMS_MAX) {
                warn!("{problem}");
            }
            clock::sleep(interval).await;
        }
        groups.refresh();
    }
}

/// Runs `work` for each listed broker. It ends by itself, with the id of its broker, once that is no
/// longer listed.
async fn for_each_broker<Work: Future<Output = i32>>(
    shared: &Arc<Shared>,
    listed: fn(&Copies) -> Vec<i32>,
    work: fn(Arc<Shared>, i32) -> Work,
) -> Infallible {
    let mut served = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    loop {
        let changed = shared.new_metadata.notified();
        let brokers = listed(&shared.copies.lock());
        for broker in brokers.into_iter().filter(|it| served.insert(*it)) {
            running.push(work(shared.clone(), broker));
        }
        tokio::select! {
            biased;
            () = changed => {}
            Some(broker) = running.next() => drop(served.remove(&broker)),
        }
    }
}
