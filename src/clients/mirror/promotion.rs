//! Makes copies writable, in three steps that can each be repeated: the controller stops the
//! mirror's writes, the leaders abort the transactions that are still open, and the controller opens
//! the topics to producers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use crate::last_options::copy_last_options;
use crate::planned_move::{PlannedMove, SourceState};
use crate::problems::{Problems, fail_on, refused};
use crate::settings::Selection;
use crate::side::{POSITIONS_PER_REQUEST, Side};
use barnabas_admin::{Attempts, Mode, Partition};
use barnabas_client::{ClusterOptions, Retries, Target};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::{
    Append, LinkAction, LinkChange, LinkState, MirroredTopic, Position,
};

/// How long the leaders of the target have to respond, and their followers to catch up.
const PATIENCE: Duration = Duration::from_secs(30);

/// The topics that are to be promoted.
pub struct Promotion {
    pub(crate) target: Side,
    pub(crate) topics: Vec<MirroredTopic>,
    /// The chosen topics that are writable already.
    pub promoted: Vec<String>,
    /// Those of them that were promoted before this command.
    pub(crate) earlier: Vec<MirroredTopic>,
    pub(crate) chosen: Selection,
    /// The names of all chosen topics that have a link.
    pub(crate) linked: BTreeSet<String>,
}

/// A topic with the last report of its mirror, and the partitions that have responded.
pub struct TopicState {
    pub topic: MirroredTopic,
    pub partitions: BTreeMap<i32, Position>,
}

/// The positions of partitions, and why some topics lack one.
#[derive(Default)]
pub(crate) struct Positions {
    pub(crate) found: BTreeMap<Partition, Position>,
    pub(crate) problems: Problems,
}

impl Promotion {
    /// Fails if no mirrored topic is chosen, or if a literal name is not that of one.
    pub async fn of(options: &ClusterOptions, chosen: &Selection) -> Result<Self, String> {
        let mut target = Side::target(options).await?;
        let mut topics = target.links_with_reports().await?;
        topics.retain(|it| chosen.contains(&it.name));
        let mut named = chosen.literal_names();
        if let Some(name) = named.find(|name| !topics.iter().any(|it| it.name == *name)) {
            return Err(format!("the target has no mirrored topic {name}"));
        }
        if topics.is_empty() {
            return Err(
                "the target has no mirrored topic that matches and that this user may describe"
                    .to_owned(),
            );
        }
        let linked = topics.iter().map(|it| it.name.clone()).collect();
        let is_promoted = |it: &mut MirroredTopic| it.link.state == LinkState::Promoted;
        let earlier = Vec::from_iter(topics.extract_if(.., is_promoted));
        Ok(Self {
            target,
            topics,
            promoted: earlier.iter().map(|it| it.name.clone()).collect(),
            earlier,
            chosen: chosen.clone(),
            linked,
        })
    }

    pub fn names(&self) -> Vec<String> {
        self.topics.iter().map(|it| it.name.clone()).collect()
    }

    /// What the copies have now, to show what a promotion without the source may lose.
    pub async fn states(&mut self) -> Result<Vec<TopicState>, String> {
        let asked = ask_leaders(
            &mut self.target,
            &self.topics,
            false,
            Duration::ZERO,
            &|_, _| true,
        );
        let mut found = asked.await.found;
        let states = self.topics.iter().map(|topic| {
            let partitions = self.target.layout.partitions_of(&topic.name);
            let partitions = partitions.filter_map(|it| Some((it.1, found.remove(&it)?)));
            TopicState {
                topic: topic.clone(),
                partitions: partitions.collect(),
            }
        });
        Ok(states.collect())
    }

    /// Checks that the source has stopped changing, and that the copies lack nothing.
    pub async fn check(&mut self, planned: &mut PlannedMove) -> Result<SourceState, String> {
        let mut state = planned.wait_until_quiet(&self.topics).await?;
        planned.wait_for_copies(self, &mut state).await?;
        planned.check_groups_of_target(self, &state).await?;
        let remarks = self
            .copy_last_changes(planned, &state, Mode::Validate)
            .await?;
        state.remarks.extend(remarks);
        Ok(state)
    }

    /// Copies the offsets of groups and the options once more, or only checks that it could. Returns
    /// a remark for each group and topic that stays different from the source.
    async fn copy_last_changes(
        &mut self,
        planned: &mut PlannedMove,
        state: &SourceState,
        mode: Mode,
    ) -> Result<Vec<String>, String> {
        let groups = planned.copy_offsets(self, state, mode).await?;
        let mut remarks = Vec::from_iter(groups.iter().map(|group| {
            format!("the group {group} reads at the target already, and keeps its offsets there")
        }));
        let options = copy_last_options(&mut planned.source, &mut self.target, &self.topics, mode);
        remarks.extend(options.await?);
        Ok(remarks)
    }

    /// Gives the topics of an interrupted promotion back to the mirror, so that they can catch up.
    pub async fn resume(&mut self) -> Result<(), String> {
        let stopped = self
            .topics
            .iter()
            .filter(|it| it.link.state == LinkState::Stopped);
        let stopped = Vec::from_iter(stopped.map(|it| it.name.clone()));
        fail_on(&self.change(LinkAction::Resume, &stopped).await?)
    }

    /// Promotes the topics after [`Self::check`]. If a side has changed since, the mirror goes on.
    pub async fn execute_planned(
        &mut self,
        planned: &mut PlannedMove,
        state: &SourceState,
    ) -> Result<(), String> {
        let names = self.names();
        let finished = async {
            fail_on(&self.change(LinkAction::Stop, &names).await?)?;
            let remarks = self
                .copy_last_changes(planned, state, Mode::Execute)
                .await?;
            // The operator has seen only the remarks of the check.
            if let Some(new) = remarks.iter().find(|it| !state.remarks.contains(it)) {
                return Err(format!("this has changed since the check: {new}"));
            }
            planned.check_unchanged(&self.topics, state).await
        };
        match finished.await {
            Ok(()) => self.open().await,
            Err(why) => Err(match self.change(LinkAction::Resume, &names).await {
                Ok(refusals) if refusals.is_empty() => {
                    format!("{why}\nNo topic is promoted, and the mirror goes on.")
                }
                Ok(_) | Err(_) => {
                    format!("{why}\nThe topics may take no records at all. Repeat the command.")
                }
            }),
        }
    }

    /// Promotes the topics with the records that they have.
    pub async fn execute(&mut self) -> Result<(), String> {
        let problems = self.change(LinkAction::Stop, &self.names()).await?;
        self.topics.retain(|it| !problems.contains_key(&it.name));
        self.open().await?;
        fail_on(&problems)
    }

    /// Ends the open transactions of the stopped topics, and opens those for which that succeeds.
    async fn open(&mut self) -> Result<(), String> {
        let is_settled = |_: &Partition, it: &Position| it.high_watermark == it.log_end;
        let asked = ask_leaders(&mut self.target, &self.topics, true, PATIENCE, &is_settled);
        let mut problems = asked.await.problems;
        let mut ready = self.names();
        ready.retain(|it| !problems.contains_key(it));
        problems.extend(self.change(LinkAction::Promote, &ready).await?);
        self.wait_for_brokers().await;
        let is_promoted = |it: &mut MirroredTopic| it.link.state == LinkState::Promoted;
        self.promoted
            .extend(self.topics.extract_if(.., is_promoted).map(|it| it.name));
        fail_on(&problems).map_err(|why| {
            format!("{why}\nThese topics take no records at all until you repeat the command.")
        })
    }

    /// Changes the links of these topics, and returns the refusals.
    async fn change(&mut self, action: LinkAction, names: &[String]) -> Result<Problems, String> {
        let names = BTreeSet::from_iter(names);
        let topics = Vec::from_iter(self.topics.iter_mut().filter(|it| names.contains(&it.name)));
        let changes = topics.iter().map(|it| {
            let change = LinkChange {
                topic: it.id,
                action,
                source: it.link.source.clone(),
                generation: it.link.generation,
                forks: Vec::new(),
            };
            (change, self.target.layout.partitions_of(&it.name).count())
        });
        let changes = Vec::from_iter(changes);
        let outcomes = self.target.alter_links(&changes).await;
        let outcomes = outcomes.map_err(|why| format!("{why}\nRepeat the command."))?;
        let mut problems = Problems::new();
        for (topic, outcome) in topics.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => topic.link.state = action.result(),
                Err(why) => {
                    drop(problems.insert(topic.name.clone(), refused("the target refuses", &why)))
                }
            }
        }
        Ok(problems)
    }

    /// Waits until each broker that responds shows the promotions. Producers do not repeat a batch
    /// that a broker with older metadata refuses.
    async fn wait_for_brokers(&mut self) {
        let promoted = self
            .topics
            .iter()
            .filter(|it| it.link.state == LinkState::Promoted);
        let promoted = BTreeSet::from_iter(promoted.map(|it| it.id));
        let is_late =
            |it: &MirroredTopic| promoted.contains(&it.id) && it.link.state != LinkState::Promoted;
        let admin = &mut self.target.admin;
        let attempts = admin.set_attempts(Attempts::Single);
        let mut retries = Retries::new(PATIENCE);
        for broker in admin.node_ids() {
            while let Ok(shown) = admin.describe_mirrors(Target::Broker(broker)).await
                && shown.iter().any(is_late)
                && retries.wait().await
            {}
        }
        admin.set_attempts(attempts);
    }
}

/// Asks the leaders of all partitions of these topics for their positions, until each satisfies
/// `is_awaited` or the time is up.
pub(crate) async fn ask_leaders(
    target: &mut Side,
    topics: &[MirroredTopic],
    aborts_transactions: bool,
    patience: Duration,
    is_awaited: &(dyn Fn(&Partition, &Position) -> bool + Sync),
) -> Positions {
    let mut positions = Positions::default();
    let mut retries = Retries::new(patience);
    loop {
        positions.problems.clear();
        if let Err(why) = target.refresh().await {
            positions
                .problems
                .extend(topics.iter().map(|it| (it.name.clone(), why.clone())));
        }
        let mut by_leader: BTreeMap<Option<i32>, Vec<(Partition, Append)>> = BTreeMap::new();
        for topic in topics {
            for partition in target.layout.partitions_of(&topic.name) {
                let append = Append {
                    topic: topic.id,
                    partition: partition.1,
                    generation: topic.link.generation,
                    state: topic.link.state,
                    wants_last_record: true,
                    aborts_transactions,
                    ..Append::default()
                };
                if !positions.found.contains_key(&partition) {
                    let leader = target.layout.leader(&partition).broker;
                    by_leader
                        .entry(leader)
                        .or_default()
                        .push((partition, append));
                }
            }
        }
        let mut is_denied = false;
        let requests = by_leader.iter().flat_map(|(leader, all)| {
            all.chunks(POSITIONS_PER_REQUEST)
                .map(|part| (*leader, part.to_vec()))
        });
        for (leader, asked) in Vec::from_iter(requests) {
            let appends = Vec::from_iter(asked.iter().map(|it| (it.1.clone(), Bytes::new())));
            let outcomes = match leader {
                Some(id) => {
                    let sent = target
                        .admin
                        .mirror_records_at(Target::Broker(id), appends)
                        .await;
                    sent.map_err(|why| why.to_string())
                }
                None => Err("it has no leader".to_owned()),
            };
            for (nth, (partition, _)) in asked.into_iter().enumerate() {
                let why = match outcomes.as_ref().map(|it| &it[nth]) {
                    Ok(Ok(position)) if is_awaited(&partition, position) => {
                        positions.found.insert(partition, position.clone());
                        continue;
                    }
                    Ok(Ok(it)) => {
                        format!("its copy is complete up to offset {}", it.high_watermark)
                    }
                    Ok(Err(why)) => {
                        is_denied |= why.code == ErrorCode::TopicAuthorizationFailed;
                        why.message_or_default().to_owned()
                    }
                    Err(why) => why.clone(),
                };
                let (name, index) = partition;
                positions
                    .problems
                    .entry(name)
                    .or_insert_with(|| format!("partition {index}: {why}"));
            }
        }
        if positions.problems.is_empty() || is_denied || !retries.wait().await {
            return positions;
        }
    }
}
