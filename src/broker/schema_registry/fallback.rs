//! Serves single schemas while the leader of `_schemas` does not respond. It uses the committed
//! records that this broker has: those of its replica, and excerpts. An excerpt holds the records
//! of one schema or one deletion, and comes from the leader.
//!
//! The request runs as on the leader, so the current ACLs apply. Only a successful result is
//! returned, because the local state may lack schemas. That state is built on demand, and dropped
//! after a period without use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::acls::Acls;
use crate::machine;
use crate::routes::{self, Environment, Request, Response};
use crate::service::{Registry, SHORT_WAIT};
use crate::subjects::excerpt::{self, Excerpt};
use crate::subjects::state::State;
use barnabas_base::TopicId;
use barnabas_base::logging::warn;
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_os::{clock, tasks};
use barnabas_security::session::Caller;

const LOGGER: &str = "barnabas::registry::fallback";

/// The excerpts may use the node's memory divided by this number.
const EXCERPTS_DIVISOR: usize = 64;
/// A replica is loaded only if it is no larger than the node's memory divided by this number.
const REPLICA_DIVISOR: usize = 16;
/// How long an unused state is kept. A leader that is slow now and then must not cause a load each
/// time.
const RETENTION: Duration = Duration::from_secs(60);

/// The registry state that was built from this broker's replica and excerpts.
pub(crate) struct Fallback {
    sources: Sources,
    state: State,
    last_use: Instant,
}

/// What a fallback state was built from. The state is rebuilt when any of this changes.
#[derive(Clone, Copy, PartialEq)]
struct Sources {
    topic: TopicId,
    /// 0 without a replica that can be loaded.
    high_watermark: i64,
    revision_of_excerpts: u64,
}

impl Registry {
    /// Stores an excerpt from the leader, and evicts the oldest ones if the memory limit is
    /// exceeded.
    pub(crate) fn keep(&self, excerpt: Excerpt) {
        let bytes_max = self.links.memory_bytes / EXCERPTS_DIVISOR;
        self.excerpts.lock().keep(excerpt, bytes_max);
    }

    /// Serves a request for a single schema from the local records. It first waits briefly for the
    /// leader's response, because only the leader is certain to have the latest deletions.
    pub(crate) async fn serve_without_leader(
        self: &Arc<Self>,
        caller: &Caller,
        request: &Request,
    ) -> Option<Response> {
        clock::sleep(SHORT_WAIT).await;
        if !routes::names_one_schema(request) {
            return None;
        }
        let mut fallback = self.fallback.clone().lock_owned().await;
        let this = self.clone();
        let caller = caller.clone();
        let request = request.clone();
        let served = tasks::spawn_blocking(move || {
            let image = this.image();
            let topic = image.topics.topic_id(SCHEMAS_TOPIC)?;
            let acls = Acls {
                authorizer: this.links.authorizer.as_deref(),
                image: &image,
                caller: &caller,
                logs_denials: false,
            };
            let environment = Environment {
                state: this.refresh(&mut fallback, topic),
                permissions: &acls,
                cluster_id: &this.links.cluster_id,
                lost_ids_max: 0,
                default_level: this.links.default_level,
            };
            let done = routes::execute(environment, &request).ok()?;
            done.shown.is_some().then(|| done.into())
        });
        served.await.ok()?
    }

    /// Returns the state of the local records, and builds it again if they have changed. Blocks on
    /// disk I/O.
    fn refresh<'a>(&self, fallback: &'a mut Option<Fallback>, topic: TopicId) -> &'a State {
        let bytes_max = (self.links.memory_bytes / REPLICA_DIVISOR) as u64;
        let replica = self.links.replicas.partition(topic, 0);
        let replica =
            replica.filter(|it| !it.dir().watch.is_hanging() && it.reader().size() <= bytes_max);
        let sources = Sources {
            topic,
            high_watermark: replica.as_ref().map_or(0, |it| it.high_watermark()),
            revision_of_excerpts: self.excerpts.lock().revision,
        };
        fallback.take_if(|it| it.sources != sources);
        let fallback = fallback.get_or_insert_with(|| {
            let loaded = replica.map(|it| machine::load_replica(&it, sources.high_watermark));
            let (mut state, end_offset) = match loaded {
                Some(Ok(state)) => (state, sources.high_watermark),
                Some(Err(fault)) => {
                    warn!(%fault, "the replica of {SCHEMAS_TOPIC} cannot stand in for its leader");
                    Default::default()
                }
                None => Default::default(),
            };
            let excerpts = self.excerpts.lock().of_topic(topic);
            excerpt::apply_newer(&mut state, end_offset, &excerpts);
            Fallback {
                sources,
                state,
                last_use: clock::now(),
            }
        });
        fallback.last_use = clock::now();
        &fallback.state
    }

    /// Frees the fallback state on a blocking thread, if it has been unused for `RETENTION`.
    pub(crate) fn drop_unused_fallback(&self) {
        if let Ok(mut fallback) = self.fallback.try_lock()
            && let Some(unused) = fallback.take_if(|it| clock::now() > it.last_use + RETENTION)
        {
            tasks::spawn_blocking(move || drop(unused));
        }
    }
}
