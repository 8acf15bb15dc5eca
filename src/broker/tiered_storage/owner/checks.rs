//! Decides whether this broker may write to the store and delete from it (rules 6 and 7), and renews the
//! mark of its cluster there.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use super::clusters::{Clusters, Former, Sharing, Wait};
use crate::fault::Fault;
use crate::list::follower::{Followed, Freshness};
use crate::list::state::ListState;
use crate::owner::{self, BEHIND, FencingToken, OWNER_KEY, Owner, TOKEN_PARTITION, Usage};
use crate::storage::{TieredStorage, is_tiered_in};
use barnabas_base::logging::{debug, info};
use barnabas_base::{TopicId, Uuid};
use barnabas_config::remote_store::StoreLocation;
use barnabas_os::{clock, random};

const LOGGER: &str = "barnabas::tiered::ownership";

const REHEARSAL: &str = "this cluster is the rehearsal of a restore";
const READ_ONLY: &str = "remote.log.storage.read.only is true";

#[derive(Default)]
pub(crate) struct Ownership {
    verdicts: tokio::sync::Mutex<Verdicts>,
    /// Whether the cluster has changed since this broker last renewed the mark.
    pub(crate) is_renewal_due: AtomicBool,
    was_ready: AtomicBool,
    /// Whether the last check has found the cluster behind its store, or sharing it.
    needs_take_over: AtomicBool,
    /// The owner before this broker has started, and so before a copy that needs it can have changed it.
    pub(crate) at_start: OnceLock<Owner>,
}

#[derive(Default)]
struct Verdicts {
    /// When the last check has begun, and how it has ended. Jobs that have waited for it share that.
    last: Option<(Instant, Result<Permit, Fault>)>,
    /// The last usage that was found to be of this cluster.
    accepted: Option<Usage>,
    /// A usage that was found to be of another one, by requests that need not be repeated.
    refused: Option<(Usage, Fault)>,
    /// The address at which the original of this cluster was found.
    twin: Option<String>,
    /// When a usage was first accepted.
    accepted_ms: Option<i64>,
    /// Whether an operator has given the store to this cluster since this broker has started.
    is_granted: bool,
    was_sharing: bool,
    has_renewed: bool,
    /// A mark that is in the list, but that the store has not accepted.
    unwritten: Option<FencingToken>,
}

/// The right to upload to a store.
#[derive(Clone, Copy)]
pub(crate) struct Permit {
    pub(crate) store_id: Uuid,
    pub(crate) sharing: Option<Sharing>,
}

/// An owner that lets this broker change the store.
struct Checked {
    owner: Owner,
    /// The places that it should have. They apply also if they cannot be written.
    clusters: Clusters,
}

impl TieredStorage {
    /// The id of the store, which is asked only the first time.
    pub(crate) async fn store_id(&self) -> Result<Uuid, Fault> {
        let known = *self.store_id.lock();
        match known {
            Some(id) => Ok(id),
            None => Ok(self.read_owner().await?.store_id),
        }
    }

    /// Checks that the store names this cluster, which is enough to read from it.
    pub(crate) async fn read_owner(&self) -> Result<Owner, Fault> {
        let owner = match Owner::read(&self.objects).await? {
            Some(owner) => owner,
            None => {
                self.check_nothing_is_copied().await?;
                if self.is_directory() && self.store_id.lock().is_some() {
                    return Err(Fault::Owner(format!(
                        "it has lost the object {OWNER_KEY}; mount the directory, or restart this \
                         broker if you have emptied it"
                    )));
                }
                self.claim().await?
            }
        };
        self.accept_owner(&owner).map(|()| owner)
    }

    pub(crate) async fn claim(&self) -> Result<Owner, Fault> {
        self.check_writable()?;
        let config = self.links.options.startup_config();
        let cluster_id = &self.links.cluster_id;
        let store_id = match &self.location {
            // The same path may lead to another directory on each machine.
            StoreLocation::Directory(_) => random::random_uuid(),
            bucket @ StoreLocation::Bucket { .. } => {
                let endpoint = &config.remote_log_storage_s3_endpoint;
                owner::id_of_bucket(cluster_id, endpoint, &bucket.to_string())
            }
        };
        let claimed = Owner::new(cluster_id, store_id, Usage::Unused);
        claimed.claim(&self.objects).await
    }

    pub(crate) fn accept_owner(&self, owner: &Owner) -> Result<(), Fault> {
        if owner.cluster_id != self.links.cluster_id && !self.links.is_rehearsal {
            return Err(Fault::Owner(format!(
                "it belongs to the cluster {}, and this is the cluster {}. If this node should be in that \
                 cluster, check log.dirs, since the store may have the only copy of its records. \
                 If that cluster is lost and had a backup, empty the data directories and run `barnabas \
                 restore`. Otherwise give each cluster a prefix or a directory of its own",
                owner.cluster_id.escape_debug(),
                self.links.cluster_id
            )));
        }
        *self.store_id.lock() = Some(owner.store_id);
        Ok(())
    }

    /// An empty store in place of a used one is a wrong URL, or a disk that is not mounted.
    async fn check_nothing_is_copied(&self) -> Result<(), Fault> {
        for listed in self.read_whole_list().await? {
            let origin = listed.with_state(|state| {
                let mut all = state.partitions.values().flat_map(|it| it.all());
                all.find_map(|it| it.origin)
            })?;
            if let Some(origin) = origin {
                let owner = Owner::new(&self.links.cluster_id, origin.store, Usage::Unknown);
                return Err(Fault::Owner(format!(
                    "it lacks the object {OWNER_KEY}, although this cluster has copied segments; \
                     correct the URL or mount the directory, or, if the objects are lost, create \
                     {OWNER_KEY} with the content {}",
                    owner.to_json()
                )));
            }
        }
        Ok(())
    }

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

    /// Unlike a bucket, a directory can be unmounted. An empty one then takes its place.
    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.location, StoreLocation::Directory(_))
    }

    pub fn is_read_only(&self) -> bool {
        self.read_only_reason().is_some()
    }

    pub(crate) fn read_only_reason(&self) -> Option<&'static str> {
        let is_set = self
            .links
            .options
            .startup_config()
            .remote_log_storage_read_only;
        self.links
            .is_rehearsal
            .then_some(REHEARSAL)
            .or_else(|| is_set.then_some(READ_ONLY))
    }

    fn check_writable(&self) -> Result<(), Fault> {
        self.read_only_reason()
            .map_or(Ok(()), |why| Err(Fault::ReadOnly(why.to_owned())))
    }

    /// Checks that this broker may upload to the store now, and returns the id of the store.
    pub(crate) async fn verify_owner(&self) -> Result<Uuid, Fault> {
        Ok(self.permit().await?.store_id)
    }

    /// The same for a deletion.
    pub async fn verify_sole_owner(&self) -> Result<Uuid, Fault> {
        // Deletions may wait for days, so one request in each round refuses them all.
        let permit = match self.last_shared_permit().await {
            Some((begun, permit)) if clock::now() < begun + self.round_interval() => permit,
            Some(_) | None => self.permit().await?,
        };
        permit
            .sharing
            .map_or(Ok(permit.store_id), |it| Err(Fault::Sharing(it)))
    }

    /// The last permit and when it was asked for, if it forbids deletions.
    pub(crate) async fn last_shared_permit(&self) -> Option<(Instant, Permit)> {
        let (begun, result) = self.ownership.verdicts.lock().await.last.clone()?;
        Some((begun, result.ok().filter(|it| it.sharing.is_some())?))
    }

    pub(crate) async fn permit(&self) -> Result<Permit, Fault> {
        self.check_writable()?;
        let asked = clock::now();
        let mut verdicts = self.ownership.verdicts.lock().await;
        if let Some((_, result)) = verdicts.last.as_ref().filter(|it| it.0 > asked) {
            return result.clone();
        }
        let begun = clock::now();
        let verify = async {
            let mut checked = self.check_token(&mut verdicts).await?;
            let Checked { owner, clusters } = &checked;
            // Two idle clusters must not take the last mark from each other for ever.
            let is_shared = owner.clusters.sharing(self.wait()) == Some(Sharing::Shared);
            let is_current =
                owner.usage.token().is_some() && (is_shared || owner.clusters == *clusters);
            // The first mark decides between two equal copies of a cluster. It is no condition,
            // since deletions must be able to empty a full store.
            if !verdicts.has_renewed || !is_current {
                let renewed = self.renew_token(&checked, &mut verdicts).await;
                if matches!(renewed, Err(Fault::Obsolete)) {
                    checked = self.check_token(&mut verdicts).await?;
                }
            }
            Ok(self.permit_of(&checked))
        };
        let result = Box::pin(verify).await;
        verdicts.last = Some((begun, result.clone()));
        result
    }

    fn permit_of(&self, checked: &Checked) -> Permit {
        Permit {
            store_id: checked.owner.store_id,
            sharing: checked.clusters.sharing(self.wait()),
        }
    }

    fn wait(&self) -> Wait {
        Wait::now(self.links.options.startup_config())
    }

    /// The newest mark that this broker has written or accepted.
    pub async fn last_token(&self) -> Option<FencingToken> {
        self.ownership.verdicts.lock().await.accepted?.token()
    }

    pub fn needs_take_over(&self) -> bool {
        self.ownership.needs_take_over.load(Ordering::Relaxed)
    }

    /// Reads the owner, and fails unless this cluster was the last to use the store, or is the other
    /// one that shares it.
    async fn check_token(&self, verdicts: &mut Verdicts) -> Result<Checked, Fault> {
        let result = self.judge_owner(verdicts).await;
        let sharing = result.as_ref().map(|it| it.clusters.sharing(self.wait()));
        let needs_take_over = match sharing {
            Ok(sharing) => {
                if std::mem::replace(&mut verdicts.was_sharing, sharing.is_some())
                    && sharing.is_none()
                {
                    info!(store = %self.location, "no other cluster needs the store, so objects are deleted again");
                }
                sharing == Some(Sharing::Shared)
            }
            Err(Fault::ReadOnly(_)) => true,
            Err(_) => return result,
        };
        self.ownership
            .needs_take_over
            .store(needs_take_over, Ordering::Relaxed);
        result
    }

    async fn judge_owner(&self, verdicts: &mut Verdicts) -> Result<Checked, Fault> {
        let owner = self.read_owner().await?;
        let usage = owner.usage;
        if let Some((_, fault)) = verdicts.refused.as_ref().filter(|it| it.0 == usage) {
            return Err(fault.clone());
        }
        let lasting_refusal = match usage {
            _ if verdicts.accepted == Some(usage) => None,
            Usage::Unused => None,
            Usage::Unknown => self.is_store_ahead().await?.then(|| BEHIND.to_owned()),
            Usage::InUse(token) => match self.find_token(token).await? {
                Some(address) => {
                    // An operator's mark has no address.
                    let is_new = self
                        .ownership
                        .at_start
                        .get()
                        .is_some_and(|it| it.usage != usage);
                    verdicts.is_granted |= address.is_empty() && is_new;
                    self.find_original(address, verdicts).await
                }
                None => return self.check_return(owner, token).await,
            },
        };
        if let Some(why) = lasting_refusal {
            verdicts.refused = Some((usage, Fault::ReadOnly(why.clone())));
            return Err(Fault::ReadOnly(why));
        }
        verdicts.accepted = Some(usage);
        self.log_readiness();
        let clusters = self.places_with_this_broker(&owner, verdicts);
        Ok(Checked { owner, clusters })
    }

    fn places_with_this_broker(&self, owner: &Owner, verdicts: &mut Verdicts) -> Clusters {
        // A wait must end also if a full store cannot record its beginning.
        let found_ms = *verdicts.accepted_ms.get_or_insert_with(clock::wall_ms);
        let before = self.ownership.at_start.get().unwrap_or(owner);
        let token = before.usage.token().filter(|_| !verdicts.is_granted);
        let former = token.map(|token| Former {
            token,
            clusters: &before.clusters,
            found_ms,
        });
        let broker = (self.links.node, self.links.fingerprint);
        let image = self.metadata().image;
        let is_registered = |node| image.brokers.registration(node).is_some();
        owner
            .clusters
            .with_broker(broker, former, self.wait(), &is_registered)
    }

    /// Says where the original of this cluster runs, if the writer of a mark leads to it.
    async fn find_original(&self, address: String, verdicts: &mut Verdicts) -> Option<String> {
        // Another node of a copy may have missed the original.
        let twin = verdicts.twin.take().filter(|_| !address.is_empty());
        let address = twin.unwrap_or(address);
        let is_copy = verdicts.accepted.is_none() && self.has_twin(&address).await;
        verdicts.twin = is_copy.then(|| address.clone());
        is_copy.then(|| {
            format!(
                "this cluster is a copy of one that runs at {}. If that one should give the store up, \
                 stop it, and run `barnabas tiered take-over`",
                address.escape_debug()
            )
        })
    }

    /// A cluster that lacks the last mark is behind, unless the owner names it as the other one.
    async fn check_return(&self, owner: Owner, last: FencingToken) -> Result<Checked, Fault> {
        let broker = (self.links.node, self.links.fingerprint);
        if let Some(clusters) = owner.clusters.after_return(broker, last)
            && let Some(own) = &owner.clusters.other
            && self.find_token(own.token).await?.is_some()
        {
            self.log_readiness();
            return Ok(Checked { owner, clusters });
        }
        Err(Fault::ReadOnly(BEHIND.to_owned()))
    }

    pub(crate) fn log_readiness(&self) {
        if !self.ownership.was_ready.swap(true, Ordering::Relaxed) {
            info!(store = %self.location, "tiered storage is ready");
        }
    }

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
        Ok(owner::is_ahead_of(
            found.iter().map(|(key, _)| key),
            &Vec::from_iter(&states),
            |topic| is_tiered_in(&image, (topic, 0)),
        ))
    }

    /// The address of the broker that has written a mark; `None` if the list lacks the mark.
    pub(crate) async fn find_token(&self, token: FencingToken) -> Result<Option<String>, Fault> {
        let find = || async {
            if self.list_id() != Some(token.topic_id) {
                return Ok::<_, Fault>(None);
            }
            let place = (token.topic_id, TOKEN_PARTITION);
            let records = self.list.records_at(place, token.offset).await?;
            let mut tokens = records.iter().filter_map(owner::parse_token);
            Ok(tokens.find(|it| it.0 == token.id).map(|it| it.1.to_owned()))
        };
        if let Some(address) = find().await? {
            return Ok(Some(address));
        }
        // The list may be new, or have another leader.
        self.current_metadata().await?;
        find().await
    }

    pub(crate) fn list_id(&self) -> Option<TopicId> {
        self.list.topic().map(|(id, _)| id)
    }

    /// Replaces the mark of an owner that was just checked. A cluster without a list removes it.
    async fn renew_token(&self, checked: &Checked, verdicts: &mut Verdicts) -> Result<(), Fault> {
        let Checked { owner, clusters } = checked;
        let is_newest = |token: &FencingToken, list| {
            let is_overtaken = |it: FencingToken| it.topic_id == list && it.offset > token.offset;
            token.topic_id == list && !owner.usage.token().is_some_and(is_overtaken)
        };
        let usage = match self.list_id() {
            None => Usage::Unused,
            Some(list) => Usage::InUse(match verdicts.unwritten.filter(|it| is_newest(it, list)) {
                Some(token) => token,
                None => *verdicts.unwritten.insert(self.append_token(list).await?),
            }),
        };
        // Since the check, an operator may have given the store to another cluster.
        let is_new = (usage, clusters) != (owner.usage, &owner.clusters);
        if is_new
            && !owner
                .replace(&self.objects, usage, clusters.clone())
                .await?
        {
            return Err(Fault::Obsolete);
        }
        verdicts.accepted = Some(usage);
        verdicts.unwritten = None;
        verdicts.has_renewed = true;
        Ok(())
    }

    async fn append_token(&self, list: TopicId) -> Result<FencingToken, Fault> {
        let listener = self.links.brokers.listener_name();
        let own = self.links.advertised.iter().find(|it| it.name == listener);
        let address = own.map_or_else(String::new, |it| format!("{}:{}", it.host, it.port));
        let id = random::random_uuid();
        let record = owner::token_record(list, id, self.links.node, &address);
        let offset = self.list.write((list, TOKEN_PARTITION), &[record]).await?;
        Ok(FencingToken {
            topic_id: list,
            offset,
            id,
            written_ms: clock::wall_ms(),
        })
    }

    /// Waits for the list, which has no leader just after a start or after its creation, and for other
    /// brokers that renew the mark at the same time.
    pub(crate) async fn check_and_renew_token(&self) -> Result<Permit, Fault> {
        let attempt = || async {
            let mut verdicts = self.ownership.verdicts.lock().await;
            let begun = clock::now();
            let checked = self.check_token(&mut verdicts).await?;
            self.renew_token(&checked, &mut verdicts).await?;
            let permit = self.permit_of(&checked);
            verdicts.last = Some((begun, Ok(permit)));
            Ok(permit)
        };
        for delay_ms in [10, 30, 100, 300, 1000, 3000, 10_000] {
            match attempt().await {
                Err(fault @ (Fault::List(_) | Fault::Obsolete)) => {
                    debug!("the mark waits: {fault}");
                }
                result => return result,
            }
            let delay_ms = delay_ms / 2 + random::random_below(delay_ms);
            clock::sleep(Duration::from_millis(delay_ms)).await;
        }
        attempt().await
    }
}
