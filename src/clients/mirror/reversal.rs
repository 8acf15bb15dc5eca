//! The way back: turns the former source of promoted topics into their copy. The *source* is now
//! the promoted side, and the *target* the one that returns.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::forks::ForkSearch;
use crate::problems::{Problems, fail_on, refused};
use crate::promotion::ask_leaders;
use crate::settings::Selection;
use crate::side::Side;
use crate::topics::{TOPICS_PER_REQUEST, options_of};
use barnabas_admin::Partition;
use barnabas_admin::configs::Entry;
use barnabas_client::consumer::IsolationLevel;
use barnabas_client::consumer::search::Fetched;
use barnabas_client::{ClusterOptions, EARLIEST, LATEST};
use barnabas_os::clock;
use barnabas_protocol::mirror::{LinkAction, LinkChange, LinkState, MirroredTopic, Source};
use barnabas_protocol::records::copies::fingerprint_at;

/// The target's topics must get no record for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How long the leaders have to set their records aside.
const PATIENCE: Duration = Duration::from_secs(120);

/// The plan of a change of the direction.
pub struct Reversal {
    target: Side,
    pub topics: Vec<ReversedTopic>,
    /// The chosen topics that are copies of the source already.
    pub reversed: Vec<String>,
    /// The chosen topics of the target that were never copied to the source.
    pub uncopied: Vec<String>,
    /// Why other chosen topics cannot be reversed, by their names.
    pub refused: Problems,
    /// The ends of the target's partitions that the plan was made for.
    ends: BTreeMap<Partition, i64>,
}

pub struct ReversedTopic {
    pub name: String,
    /// Only the partitions that give up records.
    pub tails: Vec<Tail>,
    pub is_tiered: bool,
    change: LinkChange,
}

/// The records of a partition that the source does not have.
pub struct Tail {
    pub partition: i32,
    pub offsets: Range<i64>,
    /// Whether the records before them are set aside and copied again too.
    pub is_copied_again: bool,
    /// Whether the two logs had records to compare. Otherwise some may have been copied after all.
    pub is_certain: bool,
}

impl Reversal {
    pub async fn plan(
        source: &ClusterOptions,
        target: &ClusterOptions,
        chosen: &Selection,
    ) -> Result<Self, String> {
        let mut source = Side::source(source).await?;
        source.check_for_barnabas().await?;
        let mut reversal = Self {
            target: Side::target(target).await?,
            topics: Vec::new(),
            reversed: Vec::new(),
            uncopied: Vec::new(),
            refused: Problems::new(),
            ends: BTreeMap::new(),
        };
        let promoted = reversal.choose(&mut source, chosen).await?;
        for part in promoted.chunks(TOPICS_PER_REQUEST) {
            reversal.plan_topics(&mut source, part).await?;
        }
        Ok(reversal)
    }

    /// The chosen topics of the source that are promoted copies of the target's.
    async fn choose(
        &mut self,
        source: &mut Side,
        chosen: &Selection,
    ) -> Result<Vec<MirroredTopic>, String> {
        let mut copies = source.links().await?;
        let returning = self.target.links().await?;
        let layout = &self.target.layout;
        copies.retain(|name, it| {
            chosen.contains(name) && it.link.source.cluster_id == layout.cluster_id
        });
        let missing = chosen.literal_names().find(|it| !copies.contains_key(*it));
        if let Some(what) = missing.or_else(|| copies.is_empty().then_some("a chosen topic")) {
            return Err(format!(
                "the source has not mirrored {what} from the target. --source-server names the \
                 promoted cluster, and --bootstrap-server the one that returns"
            ));
        }
        let is_copy = |name| {
            returning
                .get(name)
                .is_some_and(|it| it.link.state != LinkState::Promoted)
        };
        let names = layout.topics.keys().filter(|it| chosen.contains_topic(it));
        let uncopied = names.filter(|it| !copies.contains_key(*it) && !is_copy(*it));
        self.uncopied = uncopied.cloned().collect();
        let mut promoted = Vec::new();
        for (name, copy) in copies {
            let own = returning.get(&name).map(|it| &it.link);
            let later = own
                .filter(|it| it.source.topic_id == copy.id && it.generation > copy.link.generation);
            let why = if !layout.has_source(&name, &copy.link.source) {
                "the target has deleted it since. `barnabas mirror` copies it if the target has no \
                 topic of its name"
            } else if later.is_some_and(|it| it.state == LinkState::Copying) {
                self.reversed.push(name);
                continue;
            } else if later.is_some() {
                "it was promoted at the target later than at the source. Exchange the two sides"
            } else if copy.link.state != LinkState::Promoted {
                "it is not promoted at the source. Run `barnabas mirror promote` there first"
            } else {
                promoted.push(copy);
                continue;
            };
            self.refused.insert(name, why.to_owned());
        }
        Ok(promoted)
    }

    async fn plan_topics(
        &mut self,
        source: &mut Side,
        topics: &[MirroredTopic],
    ) -> Result<(), String> {
        let layout = &self.target.layout;
        let partitions =
            Vec::from_iter(topics.iter().flat_map(|it| layout.partitions_of(&it.name)));
        let starts = self.target.offsets(&partitions, EARLIEST).await?;
        let ends = self.target.offsets(&partitions, LATEST).await?;
        let forks = self.find_forks(source, topics, &starts, &ends).await?;
        let names = Vec::from_iter(topics.iter().map(|it| it.name.clone()));
        for (copy, options) in topics
            .iter()
            .zip(options_of(&mut self.target, &names).await?)
        {
            let options = options.map_err(|why| format!("the topic {}: {why}", copy.name))?;
            let mut topic = ReversedTopic {
                name: copy.name.clone(),
                tails: Vec::new(),
                is_tiered: has(&options, "remote.storage.enable", "true"),
                change: LinkChange {
                    topic: self.target.layout.topics[&copy.name].id,
                    action: LinkAction::Return,
                    source: Source {
                        cluster_id: source.layout.cluster_id.clone(),
                        topic_id: copy.id,
                    },
                    generation: copy.link.generation.saturating_add(1),
                    forks: Vec::new(),
                },
            };
            for partition in self.target.layout.partitions_of(&copy.name) {
                let fork = forks.get(&partition).copied().unwrap_or_default();
                let offsets = fork.offset.max(starts[&partition])..ends[&partition];
                // Compaction may have removed older values in favor of those that are given up.
                let is_copied_again = !offsets.is_empty()
                    && fork.offset > starts[&partition]
                    && has(&options, "cleanup.policy", "compact");
                topic
                    .change
                    .forks
                    .push(if is_copied_again { 0 } else { fork.offset });
                if !offsets.is_empty() {
                    topic.tails.push(Tail {
                        partition: partition.1,
                        offsets,
                        is_copied_again,
                        is_certain: !fork.is_guess,
                    });
                }
            }
            if topic.is_tiered {
                self.give_up_aborted_transactions(source, &mut topic)
                    .await?;
            }
            self.topics.push(topic);
        }
        self.ends.extend(ends);
        Ok(())
    }

    /// The forks of the partitions that both sides have.
    async fn find_forks(
        &mut self,
        source: &mut Side,
        topics: &[MirroredTopic],
        starts: &BTreeMap<Partition, i64>,
        ends: &BTreeMap<Partition, i64>,
    ) -> Result<BTreeMap<Partition, Fork>, String> {
        let mut last_copied_epochs = BTreeMap::new();
        for topic in topics {
            let common = source
                .layout
                .partitions_of(&topic.name)
                .filter(|it| ends.contains_key(it));
            last_copied_epochs.extend(common.map(|it| (it, topic.link.stop_epoch.0 - 1)));
        }
        let common = Vec::from_iter(last_copied_epochs.keys().cloned());
        let source_starts = source.offsets(&common, EARLIEST).await?;
        let copied_ends = source.admin.epoch_ends(&last_copied_epochs).await;
        let mut searches = BTreeMap::new();
        let mut forks = BTreeMap::new();
        for (partition, copied_end) in copied_ends.map_err(|why| source.failure(&why))? {
            let (topic, index) = &partition;
            let copied_end = copied_end.map_err(|why| {
                refused(
                    &format!("{topic}-{index} cannot be read at the source"),
                    &why,
                )
            })?;
            // A partition that was added after the promotion has no copied records.
            let bound = copied_end.map_or(0, |it| it.1).min(ends[&partition]);
            let floor = starts[&partition].max(source_starts[&partition]);
            let has_copied_records = bound > starts[&partition];
            let is_guess = has_copied_records && floor >= bound;
            forks.insert(
                partition.clone(),
                Fork {
                    offset: bound,
                    is_guess,
                },
            );
            if has_copied_records {
                searches.insert(partition, ForkSearch::new(floor, bound));
            }
        }
        loop {
            let probes = searches
                .iter()
                .filter_map(|(it, search)| Some((it.clone(), search.probe()?)));
            let probes = BTreeMap::from_iter(probes);
            if probes.is_empty() {
                break;
            }
            let record = |offset, it: &Fetched| fingerprint_at(&it.batches, offset);
            let all = IsolationLevel::ReadUncommitted;
            let at_source = source.read_at(&probes, all, record).await?;
            for (partition, at_target) in self.target.read_at(&probes, all, record).await? {
                if let Some(search) = searches.get_mut(&partition) {
                    search.found(at_source[&partition], at_target);
                }
            }
        }
        for (partition, search) in searches {
            forks.entry(partition).or_default().offset = search.fork();
        }
        Ok(forks)
    }

    /// Lowers each fork to the start of the transactions that span it and that either side has
    /// aborted. A remote segment stores the outcome of its transactions, so it would keep that of
    /// the target although the marker is replaced.
    async fn give_up_aborted_transactions(
        &mut self,
        source: &mut Side,
        topic: &mut ReversedTopic,
    ) -> Result<(), String> {
        let tails = topic.tails.iter();
        let tails = tails.map(|it| ((topic.name.clone(), it.partition), it.offsets.start));
        let tails = BTreeMap::from_iter(tails);
        let first_aborted = |_, it: &Fetched| it.aborted.iter().map(|it| it.0).min();
        for side in [source, &mut self.target] {
            let mut tails = tails.clone();
            let count = side.layout.partitions_of(&topic.name).count();
            tails.retain(|(_, index), _| (index.unsigned_abs() as usize) < count);
            let found = side.read_at(&tails, IsolationLevel::ReadCommitted, first_aborted);
            for ((_, index), first) in found.await? {
                let fork = &mut topic.change.forks[index.unsigned_abs() as usize];
                *fork = first.map_or(*fork, |it| it.clamp(0, *fork));
            }
        }
        Ok(())
    }

    /// Closes the topics at the target, and waits until their leaders have set the tails aside.
    pub async fn execute(&mut self) -> Result<(), String> {
        clock::sleep(QUIET_TIME).await;
        let planned = self
            .topics
            .iter()
            .flat_map(|it| self.target.layout.partitions_of(&it.name));
        let planned = Vec::from_iter(planned);
        let ends = self.target.offsets(&planned, LATEST).await?;
        let grown = ends
            .into_iter()
            .filter(|(it, end)| self.ends.get(it) != Some(end));
        fail_on(&Problems::from_iter(grown.map(|((name, _), _)| {
            let why = "it still gets records at the target. Stop its producers there, and repeat the command";
            (name, why.to_owned())
        })))?;
        let changes = self
            .topics
            .iter()
            .map(|it| (it.change.clone(), it.change.forks.len()));
        let changes = Vec::from_iter(changes);
        let outcomes = self.target.alter_links(&changes).await;
        let outcomes = outcomes.map_err(|why| format!("{why}\nRepeat the command."))?;
        let mut problems = Problems::new();
        let mut linked = Vec::new();
        for (topic, outcome) in self.topics.iter().zip(outcomes) {
            match outcome {
                Ok(()) => linked.push(topic.as_linked()),
                Err(why) => {
                    drop(problems.insert(topic.name.clone(), refused("the target refuses", &why)))
                }
            }
        }
        // A leader responds only after it has set its tail aside.
        let asked = ask_leaders(&mut self.target, &linked, false, PATIENCE, &|_, _| true).await;
        self.reversed.extend(linked.into_iter().map(|it| it.name));
        problems.extend(asked.problems);
        fail_on(&problems)
    }
}

#[derive(Clone, Copy, Default)]
struct Fork {
    offset: i64,
    /// Whether the source has deleted all the records that could have been compared.
    is_guess: bool,
}

impl ReversedTopic {
    fn as_linked(&self) -> MirroredTopic {
        let mut topic = MirroredTopic {
            name: self.name.clone(),
            id: self.change.topic,
            ..MirroredTopic::default()
        };
        topic.link.generation = self.change.generation;
        topic
    }
}

fn has(options: &[Entry], name: &str, word: &str) -> bool {
    let value = options
        .iter()
        .find(|it| it.name == name)
        .and_then(|it| it.value.as_ref());
    value.is_some_and(|it| it.to_ascii_lowercase().contains(word))
}
