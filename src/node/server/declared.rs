//! Applies the declared resources while a broker starts: the topics, users, ACLs and so on that the
//! operator's configuration asks for. Their *sources* are `declared.resources.file` ("the file"),
//! `barnabas dev --topic`, and `KAFKA_CREATE_TOPICS` ("the variable"). A change *places* partitions
//! if it creates a topic or adds partitions.
//!
//! 1. The sources are read and checked before the node writes anything. A mistake in the file stops
//!    a new node. One that has run before starts without the file, since its data must be served.
//! 2. The broker, still fenced, makes all changes that place no partition. A restart with unchanged
//!    declarations ends here, without a request.
//! 3. If topics need more brokers than are registered, it waits for a limited time. A broker with
//!    partitions does not wait, so a restart never depends on another broker.
//! 4. Once it is unfenced, it creates topics and partitions, and then serves clients.
//! 5. Topics that still lack brokers are created when these have joined.
//!
//! All brokers may do this at once. A change that another broker has made first leads to a new plan.
//! `declared_changes` follows the file from then on.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use tokio::sync::watch;

use super::fault::Fault;
use super::local_transport::LocalTransport;
use super::settings::duration_from_ms;
use barnabas_admin::declared::file::{self, FileVersions, LocalNode};
use barnabas_admin::declared::plan::{Change, Plan};
use barnabas_admin::declared::requests::{self, Failure};
use barnabas_admin::declared::resources::{Resources, Topic};
use barnabas_admin::declared::state::ClusterState;
use barnabas_admin::declared::variable;
use barnabas_admin::{Admin, Mode};
use barnabas_api_common::LocalClient;
use barnabas_api_common::context::NodeServices;
use barnabas_base::examples::Examples;
use barnabas_base::logging::{error, info, warn};
use barnabas_base::{Backoff, NodeId};
use barnabas_client::ControllerRoute;
use barnabas_config::BrokerConfig;
use barnabas_http::NodeView;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_protocol::error::ErrorCode;
use barnabas_quorum::PublishedImage;
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::server::declared";

/// How long new partitions wait for brokers that seem to be starting too. Otherwise the first broker
/// would lead all of them.
const PEER_WAIT: Duration = Duration::from_secs(2);
/// How long a broker waits for its metadata to show a new topic, which a client may delete at once.
const METADATA_WAIT: Duration = Duration::from_secs(10);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The most retries after responses of a controller. They take at least 20 s.
const RETRIES_MAX: u32 = 16;
/// The most lines of the log about differences that stay, or about refused changes.
const LINES_MAX: usize = 50;

/// In `NodeView::unapplied_resources`, these stand for the whole file and for its schemas. The other
/// entries are the texts of changes.
pub(super) const WHOLE_FILE: &str = "the file";
pub(super) const SCHEMAS: &str = "the schemas";

/// Selects changes of a plan.
pub(super) type Selection<'a> = &'a (dyn Fn(&Change) -> bool + Sync);

/// The checked resources of the file, of `barnabas dev --topic` and of the variable.
pub(super) struct Declarations {
    /// The file, unless there is none or it has a mistake.
    pub(super) file: Option<Arc<Resources>>,
    /// The topics of the flags and of the variable.
    others: Vec<Arc<Resources>>,
    /// `None` without a file.
    pub(super) versions: Option<FileVersions>,
    has_mistake: bool,
    has_run: bool,
}

impl Declarations {
    /// Returns `None` if the node has nothing to apply. `has_run` is whether it has run before.
    pub(super) fn read(
        config: &BrokerConfig,
        has_authorizer: bool,
        dev_topics: &[Arc<Topic>],
        has_run: bool,
    ) -> Result<Option<Self>, Fault> {
        let has_file = !config.declared_resources_file.is_empty();
        if !config.roles.broker {
            if has_file {
                info!("declared.resources.file is ignored, because only brokers apply it");
            }
            return Ok(None);
        }
        let mut declared = Self {
            file: None,
            others: Vec::new(),
            versions: None,
            has_mistake: false,
            has_run,
        };
        if has_file {
            let (read, versions) = read_file(config, has_authorizer);
            declared.versions = Some(versions);
            match read {
                Ok(resources) => declared.file = Some(Arc::new(resources)),
                Err(mistakes) if !has_run => return Err(refuse_start(&mistakes)),
                Err(mistakes) => {
                    log_errors(&mistakes);
                    error!("the broker starts without the file, and applies it once it is right");
                    declared.has_mistake = true;
                }
            }
        }
        let of_flags = (!dev_topics.is_empty()).then(|| Resources {
            source: "--topic".to_owned(),
            topics: dev_topics.to_vec(),
            ..Resources::default()
        });
        let of_variable = variable::read(config).inspect(|(_, mistakes)| log_errors(mistakes));
        for mut resources in of_flags.into_iter().chain(of_variable.map(|it| it.0)) {
            let earlier = declared.sources().flat_map(|it| &it.topics);
            let mut names: HashSet<_> = earlier.map(|it| it.name.clone()).collect();
            resources.topics.retain(|it| names.insert(it.name.clone()));
            declared.others.push(Arc::new(resources));
        }
        Ok((has_file || !declared.others.is_empty()).then_some(declared))
    }

    fn sources(&self) -> impl Iterator<Item = &Arc<Resources>> {
        self.file.iter().chain(&self.others)
    }

    /// The file, if it declares schemas.
    pub(super) fn with_schemas(&self) -> Option<Arc<Resources>> {
        self.file.clone().filter(|it| !it.schemas.is_empty())
    }

    /// The topics of the file by name, for their automatic creation. The topics of the variable are
    /// left out and get the defaults, as in the Docker image that defines the variable. A single
    /// broker can then create them even if their entry asks for three replicas.
    pub(super) fn topics(&self) -> HashMap<String, CreatableTopic> {
        let files = self.sources().filter(|it| !it.is_variable);
        files.flat_map(|it| creatable_topics(it)).collect()
    }

    /// Makes the changes that place no partition, and waits for the brokers that the others need.
    pub(super) async fn apply_while_fenced(
        self,
        node: &Arc<NodeServices>,
        route: &ControllerRoute,
        view: &Arc<NodeView>,
    ) -> Result<PendingTopics, Fault> {
        let config = node.options.startup_config();
        let default_replicas = usize::try_from(config.default_replication_factor).unwrap_or(1);
        if self.has_mistake {
            view.unapplied_resources
                .lock()
                .insert(WHOLE_FILE.to_owned());
        }
        // A node whose first start was refused counts as having run too, but has no topics.
        let has_topics = node.metadata.borrow().image.topics.iter().next().is_some();
        let must_serve = self.has_run && has_topics;
        let file = self.file.map(|it| Source::of_file(node, route, it));
        let others = self.others.into_iter();
        let others = others.map(|it| Source::new(node, route, it));
        let all = Vec::from_iter(file.into_iter().chain(others));
        let mut sources = Vec::new();
        for mut source in all {
            let (plan, failures) = source.apply(&|it| it.placement().is_none()).await?;
            // A refused topic or group stops no node. Its cause may be a name or an option that a
            // client has chosen, and no client may keep all brokers from starting.
            if !must_serve && failures.iter().any(|it| it.change.sets_access()) {
                return Err(refuse_start(&source.describe(&failures)));
            }
            source.report(&failures, view);
            source.log_plan(&plan);
            let placements = plan.changes.iter().filter_map(Change::placement);
            let replicas = placements.map(|(_, replicas)| replicas.unwrap_or(default_replicas));
            if let Some(needed) = replicas.max() {
                wait_for_registrations(node, needed, source.resources.is_variable).await;
                source.keep_topics_of(plan.changes.iter());
                sources.push(source);
            }
        }
        let node = node.clone();
        let view = view.clone();
        Ok(PendingTopics {
            node,
            view,
            sources,
        })
    }
}

/// The topics that are missing, or have too few partitions.
pub(super) struct PendingTopics {
    node: Arc<NodeServices>,
    view: Arc<NodeView>,
    sources: Vec<Source>,
}

impl PendingTopics {
    /// Creates the topics and partitions; those that lack brokers follow in the background.
    pub(super) async fn create(mut self) -> Result<(), Fault> {
        let mut brokers = self.attempt().await?;
        if self.sources.is_empty() {
            return Ok(());
        }
        let tasks = self.node.shutdown.clone();
        tasks.spawn_until_stopped("declared-topics", async move {
            let mut metadata = self.node.metadata.clone();
            while !self.sources.is_empty() {
                let changed = metadata.wait_for(|it| broker_counts(&it.image) != brokers);
                if changed.await.is_err() {
                    return;
                }
                match self.attempt().await {
                    Ok(counts) => brokers = counts,
                    Err(fault) => return error!("{fault}"),
                }
            }
        });
        Ok(())
    }

    /// Tries once to create all pending topics, and keeps those that need more brokers. Returns the
    /// broker counts from before the attempt, so that the caller can wait for them to change.
    async fn attempt(&mut self) -> Result<BrokerCounts, Fault> {
        if !self.sources.is_empty() {
            let config = self.node.options.startup_config();
            let are_active = |image: &MetadataImage| are_peers_active(config, image);
            wait_for(&self.node, PEER_WAIT, are_active).await;
        }
        let brokers = broker_counts(&self.node.metadata.borrow().image);
        for source in &mut self.sources {
            let (plan, failures) = source.apply(&|_| true).await?;
            wait_for_new_partitions(&self.node, &plan, &failures).await;
            let lacks_brokers =
                |it: &Failure| it.refusal.code == ErrorCode::InvalidReplicationFactor;
            let (waiting, refused): (Vec<_>, Vec<_>) =
                failures.into_iter().partition(lacks_brokers);
            source.report(&refused, &self.view);
            source.keep_topics_of(waiting.iter().map(|it| &it.change));
            if let Some(first) = waiting.first() {
                let names = source.resources.topics.iter().map(|it| &it.name);
                warn!(
                    topics = %Examples::from_iter(names),
                    "declared topics will be created when more brokers have joined; {}",
                    first.describe(&source.resources)
                );
            }
        }
        self.sources.retain(Source::has_topics);
        Ok(brokers)
    }
}

/// The resources of the file or the variable, with the client that names them in the audit log.
pub(super) struct Source {
    resources: Arc<Resources>,
    is_file: bool,
    /// Whether what has left the source is revoked.
    revokes: bool,
    admin: Admin<LocalTransport>,
    metadata: watch::Receiver<PublishedImage>,
}

impl Source {
    fn new(node: &Arc<NodeServices>, route: &ControllerRoute, resources: Arc<Resources>) -> Self {
        let client_id = format!("{} on node {}", resources.source, node.node_id);
        let client = LocalClient::new(node.clone(), route, Principal::DECLARED, client_id);
        Self {
            resources,
            is_file: false,
            revokes: false,
            admin: Admin::new(LocalTransport(client)),
            metadata: node.metadata.clone(),
        }
    }

    pub(super) fn of_file(
        node: &Arc<NodeServices>,
        route: &ControllerRoute,
        resources: Arc<Resources>,
    ) -> Self {
        Self {
            is_file: true,
            revokes: node
                .options
                .startup_config()
                .declared_resources_revoke_enable,
            ..Self::new(node, route, resources)
        }
    }

    /// Makes the selected changes. Returns the plan, and the failures that waiting cannot end.
    pub(super) async fn apply(
        &mut self,
        select: Selection<'_>,
    ) -> Result<(Plan, Vec<Failure>), Fault> {
        let (plan, mut failures) = self.send_plan(select).await?;
        if plan
            .changes
            .iter()
            .any(|it| matches!(it, Change::Revoke(_)))
        {
            let (_, of_releases) = self.send_plan(&Change::concerns_claim).await?;
            failures.extend(of_releases);
        }
        Ok((plan, failures))
    }

    /// Plans and sends the selected changes, again after a failure that may pass.
    async fn send_plan(&mut self, select: Selection<'_>) -> Result<(Plan, Vec<Failure>), Fault> {
        let mut retries = Retries::new();
        loop {
            let resources = self.resources.clone();
            let image = self.metadata.borrow().image.clone();
            let revokes = self.revokes;
            let compare = move || {
                let mut plan = Plan::new(&resources, &ClusterState::of_image(&image, &resources));
                if revokes {
                    plan.add_revocations(&resources, &image);
                }
                plan
            };
            let plan = tasks::spawn_blocking(compare)
                .await
                .map_err(|_| Fault::Stopped)?;
            let selected = Vec::from_iter(plan.changes.iter().filter(|it| select(it)).cloned());
            let failures = requests::send_changes(&mut self.admin, &selected, Mode::Execute).await;
            let Some((failure, delay)) = retries.after(&failures) else {
                return Ok((plan, failures));
            };
            if !failure.is_conflict() {
                warn!(
                    "{}; the broker tries again",
                    failure.describe(&self.resources)
                );
            }
            clock::sleep(delay).await;
        }
    }

    /// Logs the failures of a start, and has them tried again later.
    fn report(&self, failures: &[Failure], view: &NodeView) {
        log_errors(&self.describe(failures));
        if failures.iter().any(Failure::lacks_claims) {
            info!("nothing can be revoked until the active controller runs this release");
        }
        if self.is_file {
            let changes = failures.iter().map(|it| it.change.to_string());
            view.unapplied_resources.lock().extend(changes);
        }
    }

    /// The failures that an operator must mend. Claims fail during each upgrade from a release
    /// without them, and are left out.
    pub(super) fn describe(&self, failures: &[Failure]) -> Vec<String> {
        let failures = failures.iter().filter(|it| !it.lacks_claims());
        let mut messages = Vec::from_iter(failures.map(|it| it.describe(&self.resources)));
        messages.dedup();
        messages
    }

    pub(super) fn log_plan(&self, plan: &Plan) {
        let source = self.resources.source.as_str();
        let changes = plan.changes.iter().filter(|it| !it.concerns_claim());
        let changes = changes.count();
        let kept = plan.kept.len();
        info!(
            source,
            changes, kept, "compared the declared resources with the cluster"
        );
        for difference in plan.kept.iter().take(LINES_MAX) {
            warn!(
                source,
                "a difference from the declared resources stays: {difference}"
            );
        }
    }

    /// Forgets all resources but the topics for which these changes place partitions.
    fn keep_topics_of<'a>(&mut self, changes: impl Iterator<Item = &'a Change>) {
        let topics = changes
            .filter_map(Change::placement)
            .map(|(topic, _)| topic.clone());
        self.resources = Arc::new(self.resources.with_only(topics.collect()));
        // All users, ACLs and quotas would now seem to have left the source.
        self.revokes = false;
    }

    fn has_topics(&self) -> bool {
        !self.resources.topics.is_empty()
    }
}

/// Reads `declared.resources.file`, which waits for the disk.
pub(super) fn read_file(
    config: &BrokerConfig,
    has_authorizer: bool,
) -> (Result<Resources, Vec<String>>, FileVersions) {
    let node = LocalNode {
        config,
        refuses_acls: !has_authorizer,
    };
    file::read_with_versions(Path::new(&config.declared_resources_file), node)
}

pub(super) fn creatable_topics(
    resources: &Resources,
) -> impl Iterator<Item = (String, CreatableTopic)> {
    let topics = resources.topics.iter();
    topics.map(|it| (it.name.clone(), it.to_new().to_creatable()))
}

/// Decides whether and when to retry. Retries are limited, except while there is no controller,
/// without which the broker cannot start anyway.
struct Retries {
    backoff: Backoff,
    /// The number of retries that count toward `RETRIES_MAX`.
    after_responses: u32,
}

impl Retries {
    fn new() -> Self {
        Self {
            backoff: Backoff::doubling(RETRY_DELAY_MIN),
            after_responses: 0,
        }
    }

    /// Returns the failure that deserves another attempt, and the delay before it.
    fn after<'a>(&mut self, failures: &'a [Failure]) -> Option<(&'a Failure, Duration)> {
        let failure = failures.iter().find(|it| it.is_transient())?;
        self.after_responses += u32::from(!failure.lacks_controller());
        let delay = self.backoff.next_delay(RETRY_DELAY_MAX);
        (self.after_responses <= RETRIES_MAX).then_some((failure, delay))
    }
}

/// Waits a limited time until enough brokers are registered for `replicas` replicas. A broker that
/// already has partitions does not wait. `is_variable` is whether the topics come from the
/// variable.
async fn wait_for_registrations(node: &NodeServices, replicas: usize, is_variable: bool) {
    let config = node.options.startup_config();
    let image = node.metadata.borrow().image.clone();
    let registered = broker_counts(&image).registered;
    let needed = config.dev_brokers.unwrap_or(replicas);
    if registered >= needed || image.partitions_on_broker(node.node_id).next().is_some() {
        return;
    }
    let mut limit = duration_from_ms(config.declared_resources_wait_ms.into());
    // The variable often asks a single broker for three replicas, and that does not delay a start
    // in the Docker image that defines the variable.
    if is_variable && config.dev_brokers.is_none() {
        limit = limit.min(PEER_WAIT);
    }
    let limit_ms = limit.as_millis();
    info!(
        needed,
        registered, limit_ms, "waiting for the brokers that declared topics need"
    );
    wait_for(node, limit, |image| {
        broker_counts(image).registered >= needed
    })
    .await;
}

/// Waits until this node's metadata shows the created partitions. With a controller of Apache
/// Kafka, the response arrives before the metadata.
async fn wait_for_new_partitions(node: &NodeServices, plan: &Plan, failures: &[Failure]) {
    let failed = failures.iter().filter_map(|it| it.change.placement());
    let failed: HashSet<_> = failed.map(|(topic, _)| &topic.name).collect();
    let are_known = |image: &MetadataImage| {
        let mut placed = plan.changes.iter().filter_map(Change::placement);
        placed.all(|(topic, _)| {
            let known = image.topics.topic_by_name(&topic.name);
            failed.contains(&topic.name)
                || known.is_some_and(|it| it.partitions.len() >= topic.partitions.unwrap_or(0))
        })
    };
    wait_for(node, METADATA_WAIT, are_known).await;
}

/// Waits until the metadata meets `condition`, or for `limit` at most.
async fn wait_for(
    node: &NodeServices,
    limit: Duration,
    condition: impl Fn(&MetadataImage) -> bool,
) {
    let mut metadata = node.metadata.clone();
    tokio::select! {
        biased;
        _ = metadata.wait_for(|it| condition(&it.image)) => {}
        () = clock::sleep(limit) => {}
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct BrokerCounts {
    registered: usize,
    active: usize,
}

fn broker_counts(image: &MetadataImage) -> BrokerCounts {
    let brokers = image.brokers.sorted();
    BrokerCounts {
        registered: brokers.len(),
        active: brokers.iter().filter(|it| it.is_active()).count(),
    }
}

/// Whether all brokers that are expected to start are active: the registered ones and, if this node
/// has both roles, the other voters, which probably have both roles too.
fn are_peers_active(config: &BrokerConfig, image: &MetadataImage) -> bool {
    let BrokerCounts { registered, active } = broker_counts(image);
    let mut voters = config.voters.iter().filter(|_| config.roles.controller);
    registered == active && voters.all(|voter| image.brokers.is_active(NodeId(voter.id)))
}

/// The error that ends the start. It names the first message; if there are several, they are
/// logged.
fn refuse_start(messages: &[String]) -> Fault {
    let first = messages.first().map_or("", String::as_str);
    if messages.len() == 1 {
        return Fault::Declared(first.to_owned());
    }
    log_errors(messages);
    Fault::Declared(format!("{first} (the log has further errors)"))
}

pub(super) fn log_errors(messages: &[String]) {
    for message in messages.iter().take(LINES_MAX + 1) {
        error!("{message}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_controller_is_waited_for_without_a_limit() {
        let mut retries = Retries::new();
        let mut count_retries = |code: ErrorCode| {
            let failures = [Failure {
                change: Change::CreateTopic(Arc::default()),
                refusal: code.into(),
            }];
            (0..100).map_while(|_| retries.after(&failures)).count()
        };
        assert_eq!(count_retries(ErrorCode::InvalidConfig), 0);
        assert_eq!(count_retries(ErrorCode::RequestTimedOut), 100);
        assert_eq!(count_retries(ErrorCode::UnknownServerError), 16);
    }
}
