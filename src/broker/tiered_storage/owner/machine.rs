//! Whether one broker may upload to its store and delete from it. A state machine without I/O.
//!
//! The *owner record* is the object in the store that names the cluster which owns it. Its *usage*
//! says whether that cluster relies on the store, and if so holds a *fencing token*: the id of a
//! recent record in the cluster's `__remote_log_metadata`. A *renewal* writes a new token, so an
//! unchanged usage means that no broker has renewed it since. A cluster that lacks the token is
//! *fenced*, and only reads. If a cluster runs on copied disks, its *original* is the cluster from
//! which they were copied.
//!
//! A *check* is a series of [`Step`]s. Each step names a request, which the caller makes. The
//! caller passes the response to the method that the step names, and gets the next step:
//!
//! ```text
//!             ┌─> CompareSegments ─────────────────┐
//! ReadRecord ─┼─> FindToken ─┬─> FindOriginal ─────┼─> Accepted ─> AppendToken ─> ReplaceRecord ─> Done
//!             │              ├─> FindTokenOfOther ─┼─> MarkShared ─> Fenced
//!             └──────────────┴─────────────────────┴─> Fenced
//! ```
//!
//! A check can be abandoned at any step, because a request fails, its future is dropped or the
//! process dies. That is safe: only [`Step::Done`] grants anything, and the only write that other
//! brokers act on is the atomic replacement of the owner record.
//!
//! The table of moves is in docs/internals/store-ownership.md. `sequences_test.rs` checks them
//! against the promises of the manual.

use super::clusters::{Broker, Clusters, Original, Sharing, Wait};
use super::record::{FencingToken, OWNER_KEY, Owner, Usage};
use crate::fault::Fault;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;

/// Why a cluster only reads from a store that names it, and the way out.
pub const BEHIND: &str = "it was last written by another cluster with the same id, or by this one after \
    the backup from which it was restored, or before a loss in __remote_log_metadata. If that \
    cluster is gone for good, run `barnabas tiered take-over`. Otherwise give this one a prefix or \
    a directory of its own, with a copy of the store if it has remote records";

/// What a broker has found out about its store since its process started. None of it is stored.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Ownership {
    standing: Standing,
    baseline: Baseline,
    /// When this broker first accepted a record as that of the owner. If the broker has moved, its
    /// wait begins then, so the wait also ends if a full store cannot record its beginning.
    first_accepted_ms: Option<i64>,
    /// The last refusal that took slow requests to reach. It is reused until the usage in the owner
    /// record changes.
    refusal: Option<Refusal>,
    /// A token that is in `__remote_log_metadata` but not yet in the owner record. The next renewal
    /// reuses it, so that the topic does not grow while the store refuses writes.
    unwritten_token: Option<FencingToken>,
}

/// How far a broker has come in showing that its cluster owns the store. It never goes back:
/// `Unconfirmed` ─> `Accepted` ─> `Renewed`. A broker in any of these states can be fenced, because
/// each check reads the owner record again.
#[derive(Clone, Debug, Hash)]
enum Standing {
    /// No record was accepted yet, so this cluster may be a copy of one that is running.
    Unconfirmed {
        /// The address at which the last search found that original.
        original: Option<String>,
    },
    /// This usage was the last to be accepted. An equal copy of the cluster would accept it too.
    Accepted(Usage),
    /// The same, but the broker has also written a token of its own, which earlier copies lack.
    Renewed(Usage),
}

/// The owner record from before this cluster can have changed it. If the broker has moved, this
/// record describes the original cluster.
#[derive(Clone, Debug, Default, Hash)]
enum Baseline {
    /// The record could not be read at the start, so each check uses the current one instead.
    #[default]
    Unread,
    AtStart {
        usage: Usage,
        clusters: Clusters,
    },
    /// An operator has given the store to this cluster since the start, so no original needs it.
    TakenOver,
}

/// Why this broker was fenced, and the usage that the owner record had at that time.
#[derive(Clone, Debug, Hash)]
struct Refusal {
    usage: Usage,
    reason: ReadOnly,
}

/// Why a broker neither uploads nor deletes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ReadOnly {
    #[error("this cluster is the rehearsal of a restore")]
    Rehearsal,
    #[error("remote.log.storage.read.only is true")]
    Configured,
    #[error("{BEHIND}")]
    Behind,
    #[error(
        "this cluster is a copy of one that runs at {}. If that one should give the store up, \
         stop it, and run `barnabas tiered take-over`",
        .address.escape_debug()
    )]
    OriginalRuns { address: String },
}

/// The broker and its cluster at the time of an event.
pub(super) struct Context<'a> {
    pub(super) cluster_id: &'a str,
    pub(super) broker: Broker,
    /// Set if the operator has made the broker read-only.
    pub(super) read_only: Option<ReadOnly>,
    /// The id of `__remote_log_metadata`, if that topic exists.
    pub(super) topic_id: Option<TopicId>,
    pub(super) registered_brokers: Vec<NodeId>,
    pub(super) wait: Wait,
}

/// What a check is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// Get a permit. The token is renewed if the owner record needs that, but a failed renewal does
    /// not fail the check: deletions must be able to empty a store that is too full for any write.
    Permit,
    /// Get a permit without a renewal, after another writer has won the race for the record.
    Recheck,
    /// Renew the token, or fail.
    Renewal,
}

/// A check that has read the owner record.
#[derive(Debug)]
pub(super) struct Check {
    goal: Goal,
    owner: Owner,
}

/// A check whose record lets this broker upload.
#[derive(Debug)]
pub(super) struct Accepted {
    goal: Goal,
    pub(super) owner: Owner,
    /// The clusters that the record should name. They decide about deletions even if they cannot be
    /// written, or a moved cluster with a full store would delete at once.
    pub(super) clusters: Clusters,
}

/// What the caller has to do next. If a request before [`Step::Accepted`] fails, the check fails.
#[derive(Debug)]
#[must_use]
pub(super) enum Step {
    /// Read the owner record, for [`Ownership::after_read`].
    ReadRecord(Goal),
    /// Find out whether the store has newer segments than `__remote_log_metadata`, for
    /// [`Ownership::after_comparison`].
    CompareSegments(Check),
    /// Look for the token in `__remote_log_metadata`, for [`Ownership::after_token_search`].
    FindToken(Check, FencingToken),
    /// Ask the broker at this address whether it is in the original of this cluster, for
    /// [`Ownership::after_original_search`].
    FindOriginal(Check, String),
    /// Look for the last token of the other cluster in the record, for
    /// [`Check::after_search_for_other`].
    FindTokenOfOther(Check, FencingToken),
    /// Write these clusters, with the same usage, unless the record has changed. Then go on with
    /// [`ReadOnly::Behind`] in any case: a fenced broker checks in each round, and so tries again.
    MarkShared(Owner, Clusters),
    /// Report the acceptance, and call [`Ownership::after_acceptance`].
    Accepted(Accepted),
    /// Append a new token to this topic, for [`Ownership::after_append`] or
    /// [`Accepted::after_failed_renewal`].
    AppendToken(Accepted, TopicId),
    /// Write this usage and the clusters unless the record has changed, for
    /// [`Ownership::after_replacement`] or [`Accepted::after_failed_renewal`].
    ReplaceRecord(Accepted, Usage),
    /// The check has failed, and an operator has to decide which cluster keeps the store.
    Fenced(ReadOnly),
    Done(Result<Permit, Fault>),
}

/// The right to upload to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Permit {
    pub(crate) store_id: Uuid,
    /// Set if another cluster may need the objects in the store.
    pub(crate) sharing: Option<Sharing>,
}

impl Ownership {
    /// Takes note of the record that the broker has read before it serves anything.
    pub(super) fn start(&mut self, owner: &Owner) {
        self.baseline = Baseline::AtStart {
            usage: owner.usage,
            clusters: owner.clusters.clone(),
        };
    }

    /// The newest token that this broker has written or accepted.
    pub(super) fn last_token(&self) -> Option<FencingToken> {
        self.standing.usage()?.token()
    }

    /// Decides what must be verified before the record is accepted. A usage that this broker has
    /// already accepted or refused needs no further request.
    pub(super) fn after_read(&mut self, goal: Goal, owner: Owner, context: &Context<'_>) -> Step {
        if let Err(fault) = context.check_cluster_id(&owner) {
            return Step::Done(Err(fault));
        }
        let usage = owner.usage;
        if let Some(refusal) = self.refusal.as_ref().filter(|it| it.usage == usage) {
            return Step::Fenced(refusal.reason.clone());
        }
        let check = Check { goal, owner };
        if self.standing.usage() == Some(usage) {
            return self.accept(check, context);
        }
        match usage {
            Usage::Unused => self.accept(check, context),
            Usage::Unknown => Step::CompareSegments(check),
            Usage::InUse(token) => Step::FindToken(check, token),
        }
    }

    pub(super) fn after_comparison(
        &mut self,
        check: Check,
        is_store_ahead: bool,
        context: &Context<'_>,
    ) -> Step {
        if is_store_ahead {
            return self.refuse(&check, ReadOnly::Behind);
        }
        self.accept(check, context)
    }

    /// `writer` is the address in the token's record, or `None` if the topic lacks that record. The
    /// address is empty if an operator's command has written the token.
    pub(super) fn after_token_search(
        &mut self,
        check: Check,
        writer: Option<String>,
        context: &Context<'_>,
    ) -> Step {
        let Some(writer) = writer else {
            return check.without_token();
        };
        let is_by_operator = writer.is_empty();
        // A take-over from before the start does not count. The disks may have been copied after
        // it, and then it was meant for the original.
        if is_by_operator && self.baseline.precedes(check.owner.usage) {
            self.baseline = Baseline::TakenOver;
        }
        // Once a broker has accepted a record, a new token in its topic is from its own cluster.
        let Standing::Unconfirmed { original } = &mut self.standing else {
            return self.accept(check, context);
        };
        let known_original = original.take();
        if is_by_operator {
            return self.accept(check, context);
        }
        // Another broker of this copy may have failed to reach the original, and written a token
        // with its own address. The address at which the original was found therefore comes first.
        Step::FindOriginal(check, known_original.unwrap_or(writer))
    }

    pub(super) fn after_original_search(
        &mut self,
        check: Check,
        address: String,
        is_found: bool,
        context: &Context<'_>,
    ) -> Step {
        if !is_found {
            return self.accept(check, context);
        }
        self.standing = Standing::Unconfirmed {
            original: Some(address.clone()),
        };
        self.refuse(&check, ReadOnly::OriginalRuns { address })
    }

    /// Grants the permit at once, or begins a renewal if the goal or the record requires one.
    pub(super) fn after_acceptance(&mut self, accepted: Accepted, context: &Context<'_>) -> Step {
        let renews = match accepted.goal {
            Goal::Renewal => true,
            Goal::Recheck => false,
            // Two equal copies of a cluster both accept the record. The first renewal fences one.
            Goal::Permit => {
                !matches!(self.standing, Standing::Renewed(_))
                    || accepted.is_record_outdated(context.wait)
            }
        };
        if !renews {
            return accepted.grant(context);
        }
        // A cluster without the topic has no remote segments, and no place for a token.
        let Some(topic_id) = context.topic_id else {
            return self.write(accepted, Usage::Unused, context);
        };
        let current = accepted.owner.usage.token();
        match self.unwritten_token {
            Some(token) if token.can_follow(current, topic_id) => {
                self.write(accepted, Usage::InUse(token), context)
            }
            Some(_) | None => Step::AppendToken(accepted, topic_id),
        }
    }

    /// Continues a renewal whose new token is in the topic: the owner record, which the check has
    /// `accepted`, is now replaced by one that names the token. In the other order, a crash in
    /// between would fence the owner itself.
    pub(super) fn after_append(
        &mut self,
        accepted: Accepted,
        token: FencingToken,
        context: &Context<'_>,
    ) -> Step {
        self.unwritten_token = Some(token);
        self.write(accepted, Usage::InUse(token), context)
    }

    pub(super) fn after_replacement(
        &mut self,
        accepted: &Accepted,
        usage: Usage,
        context: &Context<'_>,
    ) -> Step {
        self.standing = Standing::Renewed(usage);
        self.unwritten_token = None;
        accepted.grant(context)
    }

    /// Asks for the replacement of the owner record, unless it already has this content.
    fn write(&mut self, accepted: Accepted, usage: Usage, context: &Context<'_>) -> Step {
        if usage == accepted.owner.usage && accepted.clusters == accepted.owner.clusters {
            return self.after_replacement(&accepted, usage, context);
        }
        Step::ReplaceRecord(accepted, usage)
    }

    /// Accepts the record as one that this cluster, or the one it was copied from, has written
    /// last.
    fn accept(&mut self, check: Check, context: &Context<'_>) -> Step {
        let Check { goal, owner } = check;
        self.standing = match self.standing {
            Standing::Unconfirmed { .. } | Standing::Accepted(_) => Standing::Accepted(owner.usage),
            Standing::Renewed(_) => Standing::Renewed(owner.usage),
        };
        let found_ms = *self.first_accepted_ms.get_or_insert(context.wait.now_ms);
        let clusters = owner.clusters.with_broker(
            context.broker,
            self.baseline.original(&owner, found_ms),
            context.wait,
            &context.registered_brokers,
        );
        Step::Accepted(Accepted {
            goal,
            owner,
            clusters,
        })
    }

    /// Fences this broker, and remembers why for later checks that find the same usage.
    fn refuse(&mut self, check: &Check, reason: ReadOnly) -> Step {
        self.refusal = Some(Refusal {
            usage: check.owner.usage,
            reason: reason.clone(),
        });
        Step::Fenced(reason)
    }
}

impl Default for Standing {
    fn default() -> Self {
        Self::Unconfirmed { original: None }
    }
}

impl Standing {
    fn usage(&self) -> Option<Usage> {
        match self {
            Self::Unconfirmed { .. } => None,
            Self::Accepted(usage) | Self::Renewed(usage) => Some(*usage),
        }
    }
}

impl Baseline {
    /// Whether this usage is known to have been written after the start of the broker.
    fn precedes(&self, current: Usage) -> bool {
        matches!(self, Self::AtStart { usage, .. } if *usage != current)
    }

    /// The cluster to wait for if this broker turns out to have moved.
    ///
    /// The current record would not do. A new broker of a copy, which has no fingerprint to differ
    /// from, may already have replaced the token by one that the original lacks.
    fn original<'a>(&'a self, current: &'a Owner, found_ms: i64) -> Option<Original<'a>> {
        let (usage, clusters) = match self {
            Self::Unread => (current.usage, &current.clusters),
            Self::AtStart { usage, clusters } => (*usage, clusters),
            Self::TakenOver => return None,
        };
        Some(Original {
            token: usage.token()?,
            clusters,
            found_ms,
        })
    }
}

impl Context<'_> {
    /// The first step of a check.
    pub(super) fn begin(&self, goal: Goal) -> Step {
        match self.check_writable() {
            Ok(()) => Step::ReadRecord(goal),
            Err(fault) => Step::Done(Err(fault)),
        }
    }

    /// Checks that the record names this cluster, which is enough to read from the store. The
    /// rehearsal of a restore has an id of its own, and reads the store of the real cluster.
    pub(super) fn check_cluster_id(&self, owner: &Owner) -> Result<(), Fault> {
        if owner.cluster_id == self.cluster_id || self.read_only == Some(ReadOnly::Rehearsal) {
            return Ok(());
        }
        Err(Fault::Owner(format!(
            "it belongs to the cluster {}, and this is the cluster {}. If this node should be in that \
             cluster, check log.dirs, since the store may have the only copy of its records. \
             If that cluster is lost and had a backup, empty the data directories and run `barnabas \
             restore`. Otherwise give each cluster a prefix or a directory of its own",
            owner.cluster_id.escape_debug(),
            self.cluster_id
        )))
    }

    /// Checks that this broker may create the owner record in a store that has none.
    ///
    /// An empty store in place of a used one is a wrong URL, or a disk that is not mounted.
    /// Segments that were uploaded there would leave the brokers' disks, and vanish at the next
    /// mount.
    pub(super) fn check_claim(&self, former_use: Option<FormerUse>) -> Result<(), Fault> {
        match former_use {
            None => self.check_writable(),
            Some(FormerUse::Segments { store_id }) => {
                let owner = Owner::new(self.cluster_id, store_id, Usage::Unknown);
                Err(Fault::Owner(format!(
                    "it lacks the object {OWNER_KEY}, although this cluster has copied segments; \
                     correct the URL or mount the directory, or, if the objects are lost, create \
                     {OWNER_KEY} with the content {}",
                    owner.to_json()
                )))
            }
            Some(FormerUse::LostList { topic_id }) => {
                // The id of the former store is lost too. Any other will do, if all brokers name it.
                let owner = Owner::new(self.cluster_id, topic_id.0, Usage::Unknown);
                Err(Fault::Owner(format!(
                    "it lacks the object {OWNER_KEY}, and {REMOTE_LOG_METADATA_TOPIC} may have \
                     lost the records of segments; correct the URL or mount the directory, or, if \
                     the objects are lost, create {OWNER_KEY} with the content {}",
                    owner.to_json()
                )))
            }
            Some(FormerUse::RecordInDirectory) => Err(Fault::Owner(format!(
                "it has lost the object {OWNER_KEY}; mount the directory, or restart this \
                 broker if you have emptied it"
            ))),
        }
    }

    fn check_writable(&self) -> Result<(), Fault> {
        match &self.read_only {
            Some(reason) => Err(Fault::ReadOnly(reason.clone())),
            None => Ok(()),
        }
    }
}

/// Evidence that a store without an owner record should have one.
#[derive(Clone, Copy, Debug)]
pub(super) enum FormerUse {
    /// `__remote_log_metadata` has a segment that was uploaded to the store with this id.
    Segments { store_id: Uuid },
    /// `__remote_log_metadata`, which has this id, may have lost all its records of segments.
    LostList { topic_id: TopicId },
    /// The store is a directory, in which this process has read a record before.
    RecordInDirectory,
}

impl Check {
    /// A cluster that lacks the current token is behind, unless it is an original for which the
    /// owner waits.
    fn without_token(self) -> Step {
        match &self.owner.clusters.other {
            Some(other) => {
                let token = other.token;
                Step::FindTokenOfOther(self, token)
            }
            None => Step::Fenced(ReadOnly::Behind),
        }
    }

    /// To return as the other cluster takes both its last token and its fingerprint: a copy has the
    /// token without the fingerprint, and a disk that was rolled back has the reverse.
    pub(super) fn after_search_for_other(self, is_found: bool, context: &Context<'_>) -> Step {
        let Self { goal, owner } = self;
        if is_found
            && let Some(current) = owner.usage.token()
            && let Some(clusters) = owner.clusters.after_return(context.broker, current)
        {
            return Step::Accepted(Accepted {
                goal,
                owner,
                clusters,
            });
        }
        match owner.clusters.after_objection(context.broker, is_found) {
            Some(clusters) => Step::MarkShared(owner, clusters),
            None => Step::Fenced(ReadOnly::Behind),
        }
    }
}

impl Accepted {
    /// [`Fault::Obsolete`] means that the record has changed since it was read.
    pub(super) fn after_failed_renewal(self, fault: Fault, context: &Context<'_>) -> Step {
        if self.goal == Goal::Renewal {
            Step::Done(Err(fault))
        } else if matches!(fault, Fault::Obsolete) {
            // The writer may have been a copy of this cluster, or an operator who has given the
            // store away. So the record that was accepted no longer justifies a permit.
            Step::ReadRecord(Goal::Recheck)
        } else {
            self.grant(context)
        }
    }

    /// Whether the record lacks a token, or names other clusters than it should. Two clusters that
    /// share the store leave it as it is, or they would take the token from each other for ever,
    /// even while both are idle.
    fn is_record_outdated(&self, wait: Wait) -> bool {
        let recorded = &self.owner.clusters;
        let is_shared = recorded.sharing(wait) == Some(Sharing::Shared);
        self.owner.usage.token().is_none() || (!is_shared && *recorded != self.clusters)
    }

    /// Ends the check with a permit.
    fn grant(&self, context: &Context<'_>) -> Step {
        Step::Done(Ok(Permit {
            store_id: self.owner.store_id,
            sharing: self.clusters.sharing(context.wait),
        }))
    }
}

impl Permit {
    /// Returns the id of the store if this broker may also delete from it.
    pub(crate) fn for_deletion(self) -> Result<Uuid, Fault> {
        match self.sharing {
            Some(sharing) => Err(Fault::Sharing(sharing)),
            None => Ok(self.store_id),
        }
    }

    /// Returns the id of the store if this broker may also write to the backup. Two clusters can
    /// share the segments of a store, but not one series of cuts.
    pub(crate) fn for_backup(self) -> Result<Uuid, Fault> {
        match self.sharing {
            Some(Sharing::Shared) => Err(Fault::Sharing(Sharing::Shared)),
            Some(Sharing::Moved { .. }) | None => Ok(self.store_id),
        }
    }
}
