//! Runs the state machine in `machine.rs`: makes the requests that it asks for, lets concurrent
//! jobs share one check, and reports the outcome in the log and in a metric.
//!
//! The *owner record* is the object that names the cluster which owns the store. Its *fencing
//! token* identifies a recent record in that cluster's `__remote_log_metadata`, and its *usage* is
//! the field that holds the token. A *permit* is the result of a successful check.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::clusters::{Broker, Clusters, Sharing, Wait};
use super::machine::{Context, FormerUse, Goal, Ownership, Permit, ReadOnly, Step};
use super::record::{self, FencingToken, OWNER_KEY, Owner, Usage};
use super::stored::{self, TOKEN_PARTITION};
use crate::fault::Fault;
use crate::list::follower::{Followed, Freshness};
use crate::list::state::ListState;
use crate::storage::{TieredStorage, is_tiered_in};
use barnabas_base::logging::{debug, info, warn};
use barnabas_base::{TopicId, Uuid};
use barnabas_config::remote_store::StoreLocation;
use barnabas_os::{clock, random};

const LOGGER: &str = "barnabas::tiered::ownership";

/// The mean pauses between the attempts of a renewal.
const RENEWAL_DELAYS_MS: [u64; 7] = [10, 30, 100, 300, 1000, 3000, 10_000];

/// The checks of the owner record on one broker.
#[derive(Default)]
pub(crate) struct OwnerChecks {
    /// Locked for a whole check, so that the steps of two checks never interleave.
    checker: tokio::sync::Mutex<Checker>,
    /// Whether the cluster has changed since this broker last renewed the token.
    pub(crate) is_renewal_due: AtomicBool,
    /// The metric: whether the last verdict was that the cluster is fenced, or shares the store.
    needs_take_over: AtomicBool,
}

#[derive(Default)]
struct Checker {
    machine: Ownership,
    last: Option<Outcome>,
    has_logged_readiness: bool,
    /// Whether the last accepted record forbade deletions.
    was_sharing: bool,
}

struct Outcome {
    begun: Instant,
    result: Result<Permit, Fault>,
}

// What the jobs call.
impl TieredStorage {
    /// Checks that this broker may upload to the store now, and returns the id of the store.
    pub(crate) async fn verify_owner(&self) -> Result<Uuid, Fault> {
        Ok(self.permit().await?.store_id)
    }

    /// Checks that this broker may delete from the store now, and returns the id of the store.
    pub async fn verify_sole_owner(&self) -> Result<Uuid, Fault> {
        // Deletions may wait for days, so one request in each round refuses them all. Only a
        // refusal is reused in this way, which can delay a deletion but never allow one.
        let permit = match self.last_shared_permit().await {
            Some((begun, permit)) if clock::now() < begun + self.round_interval() => permit,
            Some(_) | None => self.permit().await?,
        };
        permit.for_deletion()
    }

    /// When the last check began, and its permit, if that permit forbids deletions.
    pub(super) async fn last_shared_permit(&self) -> Option<(Instant, Permit)> {
        let checker = self.ownership.checker.lock().await;
        let last = checker.last.as_ref()?;
        let permit = *last.result.as_ref().ok()?;
        permit.sharing.is_some().then_some((last.begun, permit))
    }

    /// Returns the result of a check that began after this call. Jobs that wait for the lock
    /// together share one, which is as fresh as a check of their own would be.
    pub(crate) async fn permit(&self) -> Result<Permit, Fault> {
        let asked = clock::now();
        let mut checker = self.ownership.checker.lock().await;
        if let Some(last) = checker.last.as_ref().filter(|it| it.begun > asked) {
            return last.result.clone();
        }
        let begun = clock::now();
        let result = Box::pin(self.run_check(&mut checker, Goal::Permit)).await;
        checker.last = Some(Outcome {
            begun,
            result: result.clone(),
        });
        result
    }

    /// Renews the token. This retries while `__remote_log_metadata` has no leader, as just after a
    /// start or its creation, and while other brokers renew the token at the same time.
    pub(crate) async fn check_and_renew_token(&self) -> Result<Permit, Fault> {
        for delay_ms in RENEWAL_DELAYS_MS {
            match self.try_renewal().await {
                Err(fault @ (Fault::List(_) | Fault::Obsolete)) => {
                    debug!("the mark waits: {fault}");
                }
                result => return result,
            }
            let delay_ms = delay_ms / 2 + random::random_below(delay_ms);
            clock::sleep(Duration::from_millis(delay_ms)).await;
        }
        self.try_renewal().await
    }

    async fn try_renewal(&self) -> Result<Permit, Fault> {
        let mut checker = self.ownership.checker.lock().await;
        let begun = clock::now();
        let permit = Box::pin(self.run_check(&mut checker, Goal::Renewal)).await?;
        checker.last = Some(Outcome {
            begun,
            result: Ok(permit),
        });
        Ok(permit)
    }

    /// Passes on the record that was read at the start. Fails if it names another cluster.
    pub(crate) async fn start_with_owner(&self, owner: &Owner) -> Result<(), Fault> {
        self.accept_owner(owner)?;
        let mut checker = self.ownership.checker.lock().await;
        checker.machine.start(owner);
        // A cluster that has never had a tiered topic has no token to check or to renew.
        if !self.is_read_only() && owner.usage == Usage::Unused && self.list_id().is_none() {
            let is_renewal_due = &self.ownership.is_renewal_due;
            is_renewal_due.store(false, Ordering::Relaxed);
            self.log_readiness(&mut checker);
        }
        Ok(())
    }

    /// The newest token that this broker has written or accepted.
    pub async fn last_token(&self) -> Option<FencingToken> {
        self.ownership.checker.lock().await.machine.last_token()
    }

    /// Whether the last check has found the cluster fenced, or sharing its store.
    pub fn needs_take_over(&self) -> bool {
        self.ownership.needs_take_over.load(Ordering::Relaxed)
    }

    /// Whether the operator has made this broker read-only.
    pub fn is_read_only(&self) -> bool {
        self.read_only_reason().is_some()
    }

    pub(crate) fn read_only_reason(&self) -> Option<ReadOnly> {
        let config = self.links.options.startup_config();
        if self.links.is_rehearsal {
            Some(ReadOnly::Rehearsal)
        } else if config.remote_log_storage_read_only {
            Some(ReadOnly::Configured)
        } else {
            None
        }
    }

    /// The id of the store. Only the first call reads the owner record.
    pub(crate) async fn store_id(&self) -> Result<Uuid, Fault> {
        let known = *self.store_id.lock();
        match known {
            Some(id) => Ok(id),
            None => Ok(self.read_owner().await?.store_id),
        }
    }

    /// Unlike a bucket, a directory can be unmounted. An empty one then takes its place.
    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.location, StoreLocation::Directory(_))
    }

    /// The id of `__remote_log_metadata`, if that topic exists.
    pub(crate) fn list_id(&self) -> Option<TopicId> {
        self.list.topic().map(|(id, _)| id)
    }
}

// One check.
impl TieredStorage {
    /// Runs one check to its end: makes the request of each step, and passes the response on.
    async fn run_check(&self, checker: &mut Checker, goal: Goal) -> Result<Permit, Fault> {
        let mut step = self.context().begin(goal);
        loop {
            let machine = &mut checker.machine;
            step = match step {
                Step::ReadRecord(goal) => {
                    let owner = self.read_owner().await?;
                    machine.after_read(goal, owner, &self.context())
                }
                Step::CompareSegments(check) => {
                    let is_store_ahead = self.is_store_ahead().await?;
                    machine.after_comparison(check, is_store_ahead, &self.context())
                }
                Step::FindToken(check, token) => {
                    let writer = self.find_token(token).await?;
                    machine.after_token_search(check, writer, &self.context())
                }
                Step::FindOriginal(check, address) => {
                    let is_found = self.is_original_at(&address).await;
                    machine.after_original_search(check, address, is_found, &self.context())
                }
                Step::FindTokenOfOther(check, token) => {
                    let writer = self.find_token(token).await?;
                    check.after_search_for_other(writer.is_some(), &self.context())
                }
                Step::MarkShared(owner, clusters) => {
                    self.mark_shared(&owner, clusters).await;
                    Step::Fenced(ReadOnly::Behind)
                }
                Step::Accepted(accepted) => {
                    let context = self.context();
                    self.report_acceptance(checker, accepted.clusters.sharing(context.wait));
                    checker.machine.after_acceptance(accepted, &context)
                }
                Step::AppendToken(accepted, topic_id) => match self.append_token(topic_id).await {
                    Ok(token) => machine.after_append(accepted, token, &self.context()),
                    Err(fault) => accepted.after_failed_renewal(fault, &self.context()),
                },
                Step::ReplaceRecord(accepted, usage) => {
                    let clusters = accepted.clusters.clone();
                    match accepted.owner.replace(&self.objects, usage, clusters).await {
                        Ok(true) => machine.after_replacement(&accepted, usage, &self.context()),
                        Ok(false) => {
                            accepted.after_failed_renewal(Fault::Obsolete, &self.context())
                        }
                        Err(fault) => accepted.after_failed_renewal(fault, &self.context()),
                    }
                }
                Step::Fenced(reason) => {
                    self.set_needs_take_over(true);
                    return Err(Fault::ReadOnly(reason));
                }
                Step::Done(result) => return result,
            };
        }
    }

    fn context(&self) -> Context<'_> {
        let image = self.metadata().image;
        Context {
            cluster_id: &self.links.cluster_id,
            broker: Broker {
                node: self.links.node,
                fingerprint: self.links.fingerprint,
            },
            read_only: self.read_only_reason(),
            topic_id: self.list_id(),
            registered_brokers: image.brokers.sorted().iter().map(|it| it.id).collect(),
            wait: Wait::now(self.links.options.startup_config()),
        }
    }

    fn report_acceptance(&self, checker: &mut Checker, sharing: Option<Sharing>) {
        self.log_readiness(checker);
        if checker.was_sharing && sharing.is_none() {
            info!(store = %self.location, "no other cluster needs the store, so objects are deleted again");
        }
        checker.was_sharing = sharing.is_some();
        self.set_needs_take_over(sharing == Some(Sharing::Shared));
    }

    fn log_readiness(&self, checker: &mut Checker) {
        if !checker.has_logged_readiness {
            checker.has_logged_readiness = true;
            info!(store = %self.location, "tiered storage is ready");
        }
    }

    fn set_needs_take_over(&self, value: bool) {
        let metric = &self.ownership.needs_take_over;
        metric.store(value, Ordering::Relaxed);
    }
}

// The requests of a check.
impl TieredStorage {
    /// Reads the owner record, or creates it in a new store. Fails unless it names this cluster.
    pub(crate) async fn read_owner(&self) -> Result<Owner, Fault> {
        let owner = match Owner::read(&self.objects).await? {
            Some(owner) => owner,
            None => {
                let former_use = self.find_former_use().await?;
                self.claim_unless_used(former_use).await?
            }
        };
        self.accept_owner(&owner)?;
        Ok(owner)
    }

    /// Checks that the record names this cluster, and remembers the id of the store.
    fn accept_owner(&self, owner: &Owner) -> Result<(), Fault> {
        self.context().check_cluster_id(owner)?;
        *self.store_id.lock() = Some(owner.store_id);
        Ok(())
    }

    /// Looks for evidence that this cluster has used the store, although it has no owner record.
    async fn find_former_use(&self) -> Result<Option<FormerUse>, Fault> {
        for listed in self.read_whole_list().await? {
            let origin = listed.with_state(|state| {
                let mut all = state.partitions.values().flat_map(|it| it.all());
                all.find_map(|it| it.origin)
            })?;
            if let Some(origin) = origin {
                let store_id = origin.store;
                return Ok(Some(FormerUse::Segments { store_id }));
            }
        }
        if let Some(topic_id) = self.list_id().filter(|_| self.list.may_have_lost_records()) {
            return Ok(Some(FormerUse::LostList { topic_id }));
        }
        let had_record = self.is_directory() && self.store_id.lock().is_some();
        Ok(had_record.then_some(FormerUse::RecordInDirectory))
    }

    /// Creates the owner record for a starting broker whose cluster has no remote segments.
    pub(crate) async fn claim(&self) -> Result<Owner, Fault> {
        self.claim_unless_used(None).await
    }

    /// Creates the owner record, unless `former_use` shows that the store should have one already.
    async fn claim_unless_used(&self, former_use: Option<FormerUse>) -> Result<Owner, Fault> {
        self.context().check_claim(former_use)?;
        let config = self.links.options.startup_config();
        let cluster_id = &self.links.cluster_id;
        let store_id = match &self.location {
            // The same URL may lead to another directory or account on each machine. Both kinds of
            // store keep the first of several claims.
            StoreLocation::Directory(_) | StoreLocation::Container(_) => random::random_uuid(),
            bucket @ StoreLocation::Bucket { .. } => {
                record::id_of_bucket(cluster_id, bucket.endpoint(config), &bucket.to_string())
            }
        };
        let claimed = Owner::new(cluster_id, store_id, Usage::Unused);
        claimed.claim(&self.objects).await
    }

    async fn mark_shared(&self, owner: &Owner, clusters: Clusters) {
        match owner.replace(&self.objects, owner.usage, clusters).await {
            Ok(true) => warn!(
                store = %self.location,
                "the store was last written by a cluster that has moved, and may be a copy of this \
                 one. That cluster now keeps all objects and stops its backup. Stop all but one \
                 cluster for good, and run `barnabas tiered take-over` for that one"
            ),
            Ok(false) => debug!("the owner record has changed, so it is marked in the next round"),
            Err(fault) => self.report("the store is not marked as shared", OWNER_KEY, &fault),
        }
    }

    /// The objects are listed before the topic is read. A segment is announced in the topic before
    /// its upload, so one that this cluster uploads meanwhile is not taken for that of another.
    async fn is_store_ahead(&self) -> Result<bool, Fault> {
        let found = self.objects.0.list("").await;
        let found = found.map_err(|source| Fault::Store {
            key: "all objects".to_owned(),
            source,
        })?;
        let image = self.current_metadata().await?.image;
        let list = self.read_whole_list().await?;
        let states = list.iter().map(|it| it.with_state(ListState::clone));
        let states: Vec<_> = states.collect::<Result<_, _>>()?;
        Ok(stored::is_ahead_of(
            found.iter().map(|(key, _)| key),
            &Vec::from_iter(&states),
            |topic| is_tiered_in(&image, (topic, 0)),
        ))
    }

    /// Reads all partitions of `__remote_log_metadata` to their current ends.
    async fn read_whole_list(&self) -> Result<Vec<Arc<Followed>>, Fault> {
        let mut all = Vec::new();
        let freshness = Freshness::After(clock::now());
        if let Some((topic, count)) = self.list.topic() {
            for index in (0..).take(count) {
                all.push(self.list.read((topic, index), freshness).await?);
            }
        }
        Ok(all)
    }

    /// Returns the address of the broker that wrote a token, or `None` if `__remote_log_metadata`
    /// lacks the token.
    pub(crate) async fn find_token(&self, token: FencingToken) -> Result<Option<String>, Fault> {
        if let Some(address) = self.read_token(token).await? {
            return Ok(Some(address));
        }
        // With old metadata, this broker may have missed the creation of the topic, or asked a
        // former leader. That must not fence the owner, so only a miss with current metadata
        // counts.
        self.current_metadata().await?;
        self.read_token(token).await
    }

    async fn read_token(&self, token: FencingToken) -> Result<Option<String>, Fault> {
        if self.list_id() != Some(token.topic_id) {
            return Ok(None);
        }
        let partition = (token.topic_id, TOKEN_PARTITION);
        let records = self.list.records_at(partition, token.offset).await?;
        let mut tokens = records.iter().filter_map(stored::parse_token);
        let found = tokens.find(|it| it.id == token.id);
        Ok(found.map(|it| it.writer.to_owned()))
    }

    async fn append_token(&self, topic_id: TopicId) -> Result<FencingToken, Fault> {
        let listener = self.links.brokers.listener_name();
        let own = self.links.advertised.iter().find(|it| it.name == listener);
        let address = own.map_or_else(String::new, |it| format!("{}:{}", it.host, it.port));
        let id = random::random_uuid();
        let record = stored::token_record(topic_id, id, self.links.node, &address);
        let partition = (topic_id, TOKEN_PARTITION);
        let offset = self.list.write(partition, &[record]).await?;
        Ok(FencingToken {
            topic_id,
            offset,
            id,
            written_ms: clock::wall_ms(),
        })
    }
}
