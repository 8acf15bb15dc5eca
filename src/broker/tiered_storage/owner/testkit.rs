//! A model of a store and of the clusters around it. It answers the requests of the state machine,
//! and makes no decision of its own.

use std::rc::Rc;

use super::clusters::{Broker, Clusters, Fingerprint, Wait};
use super::machine::{Context, Goal, Ownership, Permit, ReadOnly, Step};
use super::record::{FencingToken, Owner, Usage};
use crate::fault::Fault;
use barnabas_base::{NodeId, TopicId, Uuid};

pub(super) const DAY_MS: i64 = 24 * 3600 * 1000;
pub(super) const MOVE_DELAY_MS: i64 = 7 * DAY_MS;
const CLUSTER_ID: &str = "production";
/// The index of the cluster that exists from the beginning.
pub(super) const FIRST: usize = 0;

#[derive(Clone, Hash)]
pub(super) struct World {
    pub(super) now_ms: i64,
    pub(super) record: Owner,
    pub(super) writes: Writes,
    /// Whether brokers can connect to those of other clusters.
    pub(super) is_connected: bool,
    /// What a comparison of the store with any cluster's segments would find.
    pub(super) is_store_ahead: bool,
    /// They are shared between worlds until they change, which keeps a search through worlds fast.
    pub(super) clusters: Vec<Rc<Cluster>>,
}

/// What happens to a replacement of the owner record.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Writes {
    Succeed,
    Fail,
    /// The record is replaced, but the broker gets an error.
    LoseResponse,
}

#[derive(Clone, Hash)]
pub(super) struct Cluster {
    pub(super) id: &'static str,
    pub(super) read_only: Option<ReadOnly>,
    /// The id of its `__remote_log_metadata`, and the fencing tokens in it.
    pub(super) topic_id: Option<TopicId>,
    pub(super) tokens: Vec<Token>,
    pub(super) nodes: Vec<Node>,
}

#[derive(Clone, Copy, Hash)]
pub(super) struct Token {
    id: Uuid,
    /// The host of the broker that wrote it, or `None` for an operator.
    writer: Option<u32>,
}

#[derive(Clone, Hash)]
pub(super) struct Node {
    pub(super) fingerprint: Fingerprint,
    /// The state machine of its process, while it runs.
    pub(super) process: Option<Ownership>,
}

/// One broker of one cluster, by their indexes.
#[derive(Clone, Copy)]
pub(super) struct At {
    pub(super) cluster: usize,
    pub(super) node: usize,
}

impl World {
    /// A stopped cluster with so many brokers, which has claimed the store and has no token yet.
    pub(super) fn new(brokers: usize) -> Self {
        let nodes = (0..brokers).map(|node| {
            let number = unique(FIRST, node);
            let fingerprint = Fingerprint {
                directory: number,
                files: number,
                host: number,
            };
            Node {
                fingerprint,
                process: None,
            }
        });
        let first = Cluster {
            id: CLUSTER_ID,
            read_only: None,
            topic_id: Some(TopicId(Uuid::ONE)),
            tokens: Vec::new(),
            nodes: nodes.collect(),
        };
        Self {
            now_ms: 0,
            record: Owner::new(CLUSTER_ID, Uuid::ONE, Usage::Unused),
            writes: Writes::Succeed,
            is_connected: false,
            is_store_ahead: false,
            clusters: vec![Rc::new(first)],
        }
    }

    pub(super) fn cluster_mut(&mut self, cluster: usize) -> &mut Cluster {
        Rc::make_mut(&mut self.clusters[cluster])
    }

    pub(super) fn brokers_of(&self, cluster: usize) -> impl Iterator<Item = At> + use<> {
        (0..self.clusters[cluster].nodes.len()).map(move |node| At { cluster, node })
    }

    /// Attaches snapshots of all disks to other hosts, and returns the new cluster, which is
    /// stopped.
    pub(super) fn snapshot(&mut self, source: usize) -> usize {
        let cluster = self.clusters.len();
        self.clusters.push(self.clusters[source].clone());
        for (index, node) in self.cluster_mut(cluster).nodes.iter_mut().enumerate() {
            node.fingerprint.host = unique(cluster, index);
            node.process = None;
        }
        cluster
    }

    /// The same with a copy of the files, as by `cp -a`. In a network of its own, the copy even has
    /// the host names of its source.
    pub(super) fn copy(&mut self, source: usize) -> usize {
        let cluster = self.snapshot(source);
        for At { node, .. } in self.brokers_of(cluster) {
            let mut fingerprint = self.clusters[source].nodes[node].fingerprint;
            fingerprint.files = unique(cluster, node);
            if self.is_connected {
                fingerprint.host = unique(cluster, node);
            }
            self.cluster_mut(cluster).nodes[node].fingerprint = fingerprint;
        }
        cluster
    }

    /// Adds a stopped cluster with the same id on empty disks.
    pub(super) fn add_empty_cluster(&mut self) -> usize {
        let index = self.copy(FIRST);
        let cluster = self.cluster_mut(index);
        cluster.topic_id = Some(TopicId(uuid(index, 0)));
        cluster.tokens.clear();
        for node in &mut cluster.nodes {
            node.fingerprint.directory = node.fingerprint.files;
        }
        index
    }

    pub(super) fn start(&mut self, at: At) {
        let mut process = Ownership::default();
        process.start(&self.record);
        self.cluster_mut(at.cluster).nodes[at.node].process = Some(process);
    }

    pub(super) fn stop(&mut self, cluster: usize) {
        for node in &mut self.cluster_mut(cluster).nodes {
            node.process = None;
        }
    }

    /// What `barnabas tiered take-over` writes.
    pub(super) fn take_over(&mut self, cluster: usize) {
        let token = self.append_token(cluster, None);
        let has_token = |it| self.has_token(cluster, it);
        let current = self.record.usage.token();
        self.record.clusters = self.record.clusters.after_take_over(current, &has_token);
        self.record.usage = Usage::InUse(token);
    }

    /// Runs a whole check.
    pub(super) fn check(&mut self, at: At, goal: Goal) -> Result<Permit, Fault> {
        let step = self.context(at).begin(goal);
        self.finish(at, step)
    }

    /// Runs a check up to the replacement of the record, or to its end if it needs none.
    pub(super) fn check_until_write(&mut self, at: At, goal: Goal) -> Step {
        let mut step = self.context(at).begin(goal);
        while !matches!(
            step,
            Step::ReplaceRecord(..) | Step::Fenced(_) | Step::Done(_)
        ) {
            step = self.answer(at, step);
        }
        step
    }

    pub(super) fn finish(&mut self, at: At, mut step: Step) -> Result<Permit, Fault> {
        loop {
            if let Step::Done(result) = step {
                return result;
            }
            step = self.answer(at, step);
        }
    }

    fn answer(&mut self, at: At, step: Step) -> Step {
        let context = &self.context(at);
        match step {
            Step::ReadRecord(goal) => {
                let owner = self.record.clone();
                self.machine(at).after_read(goal, owner, context)
            }
            Step::CompareSegments(check) => {
                let is_ahead = self.is_store_ahead;
                self.machine(at).after_comparison(check, is_ahead, context)
            }
            Step::FindToken(check, token) => {
                let found = self.clusters[at.cluster].find(token);
                let writer =
                    found.map(|it| it.writer.map_or_else(String::new, |it| it.to_string()));
                self.machine(at).after_token_search(check, writer, context)
            }
            Step::FindOriginal(check, address) => {
                let is_found = self.is_other_cluster_at(address.parse().unwrap(), at.cluster);
                self.machine(at)
                    .after_original_search(check, address, is_found, context)
            }
            Step::FindTokenOfOther(check, token) => {
                let is_found = self.has_token(at.cluster, token);
                check.after_search_for_other(is_found, context)
            }
            Step::MarkShared(owner, clusters) => {
                drop(self.replace(&owner, owner.usage, &clusters));
                Step::Fenced(ReadOnly::Behind)
            }
            Step::Accepted(accepted) => self.machine(at).after_acceptance(accepted, context),
            Step::AppendToken(accepted, _) => {
                let token = self.append_token(at.cluster, Some(context.broker.fingerprint.host));
                self.machine(at).after_append(accepted, token, context)
            }
            Step::ReplaceRecord(accepted, usage) => {
                match self.replace(&accepted.owner, usage, &accepted.clusters) {
                    Ok(()) => self
                        .machine(at)
                        .after_replacement(&accepted, usage, context),
                    Err(fault) => accepted.after_failed_renewal(fault, context),
                }
            }
            Step::Fenced(reason) => Step::Done(Err(Fault::ReadOnly(reason))),
            done @ Step::Done(_) => done,
        }
    }

    fn machine(&mut self, at: At) -> &mut Ownership {
        let node = &mut self.cluster_mut(at.cluster).nodes[at.node];
        node.process.as_mut().unwrap()
    }

    pub(super) fn context(&self, at: At) -> Context<'static> {
        let cluster = &*self.clusters[at.cluster];
        Context {
            cluster_id: cluster.id,
            broker: Broker {
                node: NodeId(at.node.try_into().unwrap()),
                fingerprint: cluster.nodes[at.node].fingerprint,
            },
            read_only: cluster.read_only.clone(),
            topic_id: cluster.topic_id,
            // They matter only in clusters that are too large for the record.
            registered_brokers: Vec::new(),
            wait: Wait {
                now_ms: self.now_ms,
                delay_ms: MOVE_DELAY_MS,
            },
        }
    }

    fn replace(&mut self, read: &Owner, usage: Usage, clusters: &Clusters) -> Result<(), Fault> {
        if *read != self.record {
            return Err(Fault::Obsolete);
        }
        if self.writes != Writes::Fail {
            self.record.usage = usage;
            self.record.clusters = clusters.clone();
        }
        match self.writes {
            Writes::Succeed => Ok(()),
            // To the state machine, all other faults than `Obsolete` are alike.
            Writes::Fail | Writes::LoseResponse => Err(Fault::Unconfirmed),
        }
    }

    fn append_token(&mut self, index: usize, writer: Option<u32>) -> FencingToken {
        let cluster = self.cluster_mut(index);
        let offset = cluster.tokens.len();
        let id = uuid(index, offset);
        cluster.tokens.push(Token { id, writer });
        FencingToken {
            topic_id: cluster.topic_id.unwrap(),
            offset: offset.try_into().unwrap(),
            id,
            written_ms: 0,
        }
    }

    pub(super) fn has_token(&self, cluster: usize, token: FencingToken) -> bool {
        self.clusters[cluster].find(token).is_some()
    }

    /// Whether the first brokers of two clusters run on the same disk, or on snapshots of it.
    pub(super) fn have_same_files(&self, one: usize, other: usize) -> bool {
        let files_of = |cluster: usize| self.clusters[cluster].nodes[0].fingerprint.files;
        files_of(one) == files_of(other)
    }

    /// Whether a cluster has the token that the record names.
    pub(super) fn has_current_token(&self, cluster: usize) -> bool {
        self.current_token_in(cluster).is_some()
    }

    /// Whether a broker of another cluster wrote the current token, and this one can reach it.
    pub(super) fn reaches_writer(&self, cluster: usize) -> bool {
        let writer = self.current_token_in(cluster).and_then(|it| it.writer);
        writer.is_some_and(|host| self.is_other_cluster_at(host, cluster))
    }

    fn current_token_in(&self, cluster: usize) -> Option<Token> {
        self.clusters[cluster].find(self.record.usage.token()?)
    }

    fn is_other_cluster_at(&self, host: u32, asking: usize) -> bool {
        let runs_there = |it: &Node| it.fingerprint.host == host && it.process.is_some();
        let mut others = (0..self.clusters.len()).filter(|it| *it != asking);
        self.is_connected && others.any(|it| self.clusters[it].nodes.iter().any(runs_there))
    }
}

impl Cluster {
    pub(super) fn is_running(&self) -> bool {
        self.nodes[0].process.is_some()
    }

    fn find(&self, token: FencingToken) -> Option<Token> {
        let found = self.tokens.get(usize::try_from(token.offset).ok()?)?;
        (self.topic_id == Some(token.topic_id) && found.id == token.id).then_some(*found)
    }
}

/// A number for a disk or a host that no broker of another cluster has.
fn unique(cluster: usize, node: usize) -> u32 {
    (10 * cluster + node).try_into().unwrap()
}

/// Stands in for a random id. It does not depend on the order of events in different clusters, so
/// that such orders lead to equal worlds.
fn uuid(cluster: usize, offset: usize) -> Uuid {
    let mut id = [u8::MAX; 16];
    id[0] = cluster.try_into().unwrap();
    id[1] = offset.try_into().unwrap();
    Uuid(id)
}
