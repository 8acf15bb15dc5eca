//! What a call can use. All of it is limited to what the user may see and do.
//!
//! A *call* is one request of the page. A *sample* is a recent snapshot of the cluster's brokers,
//! topics and groups, read with the permissions of one user.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::brokers::{Brokers, Role};
use crate::failure::Failure;
use crate::registry::{Process, RegistrySearch};
use crate::samples::{Samples, TimedSample};
use barnabas_admin::sampling::sample::{BrokerState, Sample};
use barnabas_admin::sampling::sampler::Scope;
use barnabas_admin::topics::Topic;
use barnabas_admin::{Admin, Attempts};
use barnabas_api_common::context::NodeServices;
use barnabas_api_dispatch::console::{Permissions, Task, has_registry};
use barnabas_base::NodeId;
use barnabas_client::Cluster;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::session::Caller;

const READ_TIMEOUT: Duration = Duration::from_secs(3);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(12);
/// How long a broker has to say whether it serves the registry. It is short, because the first view
/// of the page waits for it.
const REGISTRY_SEARCH_TIME: Duration = Duration::from_secs(1);

/// What all calls share.
pub(crate) struct Shared {
    pub(crate) brokers: Arc<Brokers>,
    pub(crate) samples: Samples,
    /// Limits the calls that have batches in memory.
    pub(crate) readers: Semaphore,
    /// No search fetches before this time. Searches pause after each fetch, so that they leave time
    /// for the broker's clients.
    pub(crate) paused_until: Mutex<Instant>,
    /// The listener whose addresses the page shows.
    pub(crate) listener: String,
    pub(crate) registry: Mutex<RegistrySearch>,
}

pub(crate) struct Context {
    pub(crate) shared: Arc<Shared>,
    pub(crate) node: Arc<NodeServices>,
    pub(crate) caller: Caller,
    pub(crate) permissions: Permissions,
}

impl Context {
    pub(crate) fn new(shared: Arc<Shared>, caller: Caller) -> Result<Self, Failure> {
        let node = shared.brokers.node()?;
        Ok(Self {
            permissions: Permissions::new(node.clone(), &caller),
            shared,
            node,
            caller,
        })
    }

    /// A client for reads. It repeats nothing, since the page soon asks again.
    pub(crate) async fn reader(&self) -> Result<Admin, Failure> {
        self.client(READ_TIMEOUT, Attempts::Single).await
    }

    /// A client for changes.
    pub(crate) async fn writer(&self, attempts: Attempts) -> Result<Admin, Failure> {
        self.client(CHANGE_TIMEOUT, attempts).await
    }

    async fn client(&self, timeout: Duration, attempts: Attempts) -> Result<Admin, Failure> {
        let options = self.shared.brokers.client_options(&self.caller, timeout);
        let mut admin = Admin::new(Box::pin(Cluster::connect(options)).await?);
        admin.set_attempts(attempts);
        Ok(admin)
    }

    /// A sample that is less than a second old, with the offsets of the groups in `scope`.
    pub(crate) async fn sample(
        &self,
        scope: impl Into<Scope>,
    ) -> Result<Arc<TimedSample>, Failure> {
        let Shared {
            samples, brokers, ..
        } = &*self.shared;
        samples
            .recent(
                brokers,
                &self.caller,
                self.sees(Resource::Cluster),
                scope.into(),
            )
            .await
    }

    /// Whether the user may describe a resource. A sample can be older than an ACL, and ListGroups
    /// shows all groups to a user who may describe the cluster. So each name from a sample is
    /// checked again.
    pub(crate) fn sees(&self, resource: Resource<'_>) -> bool {
        self.permissions.allow(Operation::Describe, resource)
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.node.metadata.borrow().image.clone()
    }

    /// Whether the user sees a topic that is or was mirrored.
    pub(crate) fn sees_mirrors(&self) -> bool {
        let image = self.image();
        let links = image.mirror_links();
        let mut topics = links.filter_map(|(id, _)| image.topics.topic_by_id(id));
        topics.any(|it| self.sees(Resource::Topic(&it.name)))
    }

    /// A broker that serves the schema registry; the own one if it does.
    pub(crate) async fn registry(&self) -> Option<NodeId> {
        if matches!(self.shared.brokers.role, Role::Broker(_)) && has_registry(&self.node) {
            return Some(self.node.node_id);
        }
        let running = Vec::from_iter(self.image().alive_brokers().map(|it| (it.id, it.epoch)));
        let candidates = self.shared.registry.lock().candidates(running);
        let ask = async |broker: Process| {
            let answer =
                clock::timeout(REGISTRY_SEARCH_TIME, self.ask(broker.0, Task::HasRegistry));
            Some((broker, answer.await.ok()?.ok()? == true))
        };
        let answers = join_all(candidates.into_iter().map(ask)).await;
        let answers = Vec::from_iter(answers.into_iter().flatten());
        let found = self.shared.registry.lock().choose(&answers);
        // A registry that is down must not look like none, or its records would pass for plain bytes.
        found.or_else(|| {
            self.image()
                .brokers
                .sorted()
                .iter()
                .find(|it| it.serves_schema_registry())
                .map(|it| it.id)
        })
    }

    /// The active controller, unless it has failed to respond for this sample.
    pub(crate) fn controller(&self, sample: &Sample) -> Option<NodeId> {
        let leader = self.node.quorum.leadership().borrow().leader;
        leader.filter(|_| sample.is_restricted || !sample.lacks_reassignments)
    }

    /// What a sample lacks. The lines of its `gaps` are not used, since they can name hidden topics.
    pub(crate) fn warnings(&self, sample: &Sample) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.controller(sample).is_none() {
            let text = "This node reaches no active controller, so leaders and replicas may be out of date. Check that most controllers run.";
            warnings.push(text.to_owned());
        }
        for (id, state) in &sample.brokers {
            if let BrokerState::Unreachable(why) = state {
                warnings.push(format!("The figures of broker {id} are missing: {why}."));
            }
        }
        if sample.omitted_groups > 0 {
            let text = "Some groups are missing, because this node has too little memory to list all (node.memory.bytes).";
            warnings.push(text.to_owned());
        }
        if sample.lacks_groups {
            warnings.push(
                "Some groups may be missing, because their coordinator is down or still loads them.".to_owned(),
            );
        }
        warnings
    }

    /// Puts a question to one broker.
    pub(crate) async fn ask(&self, node: NodeId, question: Task) -> Result<Value, String> {
        let answer = self.ask_for_bytes(node, question).await;
        let answer = answer.map_err(|why| missing_answer(node, &why))?;
        serde_json::from_slice(&answer).map_err(|why| missing_answer(node, &why.to_string()))
    }

    /// Like `ask`, for an answer that need not be JSON. The error is a clause that gives the
    /// reason.
    pub(crate) async fn ask_for_bytes(
        &self,
        node: NodeId,
        question: Task,
    ) -> Result<Bytes, String> {
        let limit = if matches!(
            question,
            Task::RegistryPost(..) | Task::RegistryPut(..) | Task::RegistryDelete(_)
        ) {
            CHANGE_TIMEOUT
        } else {
            READ_TIMEOUT
        };
        let asked = self.shared.brokers.ask(node, &self.caller, question);
        match clock::timeout(limit, asked).await {
            Ok(answer) => answer.map_err(|why| why.message_or_default().to_owned()),
            Err(_) => Err("it does not respond in time".to_owned()),
        }
    }

    /// Puts a question to all brokers that run. Each missing answer adds a warning.
    pub(crate) async fn ask_all(&self, question: &Task, warnings: &mut Vec<String>) -> Vec<Value> {
        let nodes = self.shared.brokers.alive();
        let answers = join_all(nodes.iter().map(|id| self.ask(*id, question.clone()))).await;
        let answers = answers.into_iter();
        let answers = answers.filter_map(|it| it.map_err(|why| warnings.push(why)).ok());
        answers.collect()
    }
}

fn missing_answer(node: NodeId, why: &str) -> String {
    format!("The answer of broker {node} is missing: {why}.")
}

/// The partitions of a topic as they are now.
pub(crate) async fn describe_topic(admin: &mut Admin, name: &str) -> Result<Topic, Failure> {
    // A broker would end the connection at such a name, and the client would try again.
    if name.len() > STRING_BYTES_MAX {
        return Err(missing_topic());
    }
    let topic = admin.metadata(Some(&[name])).await?.topics.pop();
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    match topic.error {
        Some(ErrorCode::UnknownTopicOrPartition) => Err(missing_topic()),
        Some(code) => Err(code.into()),
        None => Ok(topic),
    }
}

pub(crate) fn missing_topic() -> Failure {
    let code = ErrorCode::UnknownTopicOrPartition.name();
    Failure::new(code, "The topic does not exist.")
}
