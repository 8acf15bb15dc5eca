//! Follows the file of declared resources, and the files that it names, while the broker runs.
//!
//! The file is applied when it has changed. It is not applied when the cluster changes: brokers get a
//! new file at different times, and would undo each other's work. A file with a mistake changes
//! nothing. Of a file that the cluster refuses in part, only that part is tried again, since the rest
//! would undo what an operator has changed since.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::declared::{self, SCHEMAS, Source, WHOLE_FILE};
use super::parts::NodeParts;
use super::registry;
use barnabas_admin::declared::file::FileVersions;
use barnabas_admin::declared::plan::Change;
use barnabas_admin::declared::resources::Resources;
use barnabas_admin::declared::revocation;
use barnabas_api_common::context::BrokerServices;
use barnabas_base::logging::{info, warn};
use barnabas_client::ControllerRoute;
use barnabas_http::NodeView;
use barnabas_metadata::claims;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_security::principal::Principal;
use barnabas_security::scram::Mechanism;

const LOGGER: &str = "barnabas::server::declared";

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long the files must stay as they were read. Half of a file could revoke the other half.
const SETTLING_TIME: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Follows the file until the node stops. `versions` and `resources` are what the start has read.
pub(super) fn start(
    node: &NodeParts,
    route: &ControllerRoute,
    versions: FileVersions,
    resources: Option<Arc<Resources>>,
) {
    let Some(broker) = node.view.broker.get().cloned() else {
        return;
    };
    if node
        .options
        .startup_config()
        .declared_resources_revoke_enable
    {
        let disconnect = disconnect_revoked_users(broker.clone(), node.view.clone());
        node.tasks.spawn_until_stopped("revoked-users", disconnect);
    }
    let follower = FileFollower {
        broker,
        route: route.clone(),
        view: node.view.clone(),
        has_authorizer: node.authorizer.is_some(),
        versions: Arc::new(versions),
        resources: resources.unwrap_or_default(),
        retry_at: clock::now() + RETRY_INTERVAL,
        problems: Vec::new(),
    };
    let following = Box::pin(follower.run());
    node.tasks.spawn_until_stopped("declared-file", following);
}

struct FileFollower {
    broker: Arc<BrokerServices>,
    route: ControllerRoute,
    view: Arc<NodeView>,
    has_authorizer: bool,
    /// The files as they were last read.
    versions: Arc<FileVersions>,
    /// The last file without a mistake.
    resources: Arc<Resources>,
    retry_at: Instant,
    /// The mistakes or refusals of the last attempt, which are in the log.
    problems: Vec<String>,
}

/// What an attempt has left undone, and the messages about that.
#[derive(Default)]
struct Attempt {
    unapplied: BTreeSet<String>,
    problems: Vec<String>,
}

impl FileFollower {
    async fn run(mut self) {
        loop {
            clock::sleep(CHECK_INTERVAL).await;
            let unapplied = self.view.unapplied_resources.lock().clone();
            let is_retry_due = !unapplied.is_empty() && clock::now() >= self.retry_at;
            let needs_reading = is_retry_due && unapplied.contains(WHOLE_FILE);
            let attempt = if needs_reading || self.have_files_changed().await {
                match self.read_settled_files().await {
                    None => return,
                    Some(Ok(resources)) => self.apply_new(resources).await,
                    Some(Err(problems)) => Attempt {
                        unapplied: [WHOLE_FILE.to_owned()].into(),
                        problems,
                    },
                }
            } else if is_retry_due {
                self.apply(Some(&unapplied)).await
            } else {
                continue;
            };
            if attempt.problems != self.problems {
                declared::log_errors(&attempt.problems);
            }
            self.problems = attempt.problems;
            *self.view.unapplied_resources.lock() = attempt.unapplied;
            self.retry_at = clock::now() + RETRY_INTERVAL;
        }
    }

    async fn have_files_changed(&self) -> bool {
        let versions = self.versions.clone();
        let compared = tasks::spawn_blocking(move || versions.have_changed());
        compared.await.unwrap_or(false)
    }

    /// Returns the resources or the mistakes; `None` if the node stops.
    async fn read_settled_files(&mut self) -> Option<Result<Resources, Vec<String>>> {
        loop {
            let options = self.broker.node.options.clone();
            let has_authorizer = self.has_authorizer;
            let read = move || declared::read_file(options.startup_config(), has_authorizer);
            let (read, versions) = tasks::spawn_blocking(read).await.ok()?;
            self.versions = Arc::new(versions);
            clock::sleep(SETTLING_TIME).await;
            if !self.have_files_changed().await {
                return Some(read);
            }
        }
    }

    async fn apply_new(&mut self, resources: Resources) -> Attempt {
        let former = std::mem::replace(&mut self.resources, Arc::new(resources));
        self.replace_creatable_topics(&former);
        let node = &self.broker.node;
        if node
            .options
            .startup_config()
            .declared_resources_revoke_enable
        {
            let image = node.metadata.borrow().image.clone();
            let staying = revocation::staying(&former, &self.resources, &image);
            if let Some(first) = staying.first() {
                warn!(
                    resources = staying.len(),
                    "what has left the file stays, because the file has not created it; to revoke \
                     it, {first} by hand"
                );
            }
        }
        self.apply(None).await
    }

    fn replace_creatable_topics(&self, former: &Resources) {
        let mut topics = self.broker.declared_topics.write();
        for topic in &former.topics {
            topics.remove(&topic.name);
        }
        topics.extend(declared::creatable_topics(&self.resources));
    }

    /// Applies the whole file, or `only` the parts with these texts.
    async fn apply(&self, only: Option<&BTreeSet<String>>) -> Attempt {
        let is_wanted = |part: &str| only.is_none_or(|it| it.contains(part));
        let select = |change: &Change| is_wanted(&change.to_string());
        let resources = &self.resources;
        let mut source = Source::of_file(&self.broker.node, &self.route, resources.clone());
        let Ok((plan, failures)) = source.apply(&select).await else {
            return Attempt::default();
        };
        if only.is_none() {
            source.log_plan(&plan);
        }
        let mut attempt = Attempt {
            unapplied: failures.iter().map(|it| it.change.to_string()).collect(),
            problems: source.describe(&failures),
        };
        if !resources.schemas.is_empty() && is_wanted(SCHEMAS) {
            let refusals = registry::apply_declared(&self.broker.registry, resources).await;
            if !refusals.is_empty() {
                attempt.unapplied.insert(SCHEMAS.to_owned());
            }
            attempt.problems.extend(refusals);
        }
        attempt
    }
}

/// Closes the connections of the users whose passwords any broker has revoked. As in Kafka, their
/// sessions would otherwise last, with all rights that they have from other ACLs.
async fn disconnect_revoked_users(broker: Arc<BrokerServices>, view: Arc<NodeView>) {
    let mut metadata = broker.node.metadata.clone();
    let resource = claims::resource();
    let mut known = None;
    let mut claimed_users = BTreeSet::new();
    loop {
        let image = metadata.borrow_and_update().image.clone();
        let options = image.configs.options_of(&resource).cloned();
        if options.as_ref().map(Arc::as_ptr) != known.as_ref().map(Arc::as_ptr) {
            known = options;
            let all = claims::of_image(&image);
            let users = all.iter().filter_map(|it| claims::user_of(it));
            let former = std::mem::replace(&mut claimed_users, users.map(str::to_owned).collect());
            let released = former.difference(&claimed_users);
            for user in released.filter(|it| !has_password(&image, it)) {
                disconnect(&view, user);
            }
        }
        drop(image);
        if metadata.changed().await.is_err() {
            return;
        }
    }
}

fn has_password(image: &MetadataImage, user: &str) -> bool {
    let mut mechanisms = Mechanism::ALL.into_iter();
    mechanisms.any(|it| image.scram.contains(user, it as i8))
}

fn disconnect(view: &NodeView, user: &str) {
    let principal = Principal::user(user.to_owned());
    let listeners = view.listeners.lock().clone();
    let sessions = listeners.iter().flat_map(|it| it.sessions());
    let own = sessions.filter(|session| session.principal == principal);
    let connections = own.filter(|session| session.end.abort()).count();
    if connections > 0 {
        info!(
            user,
            connections, "closed the connections of a revoked user"
        );
    }
}
