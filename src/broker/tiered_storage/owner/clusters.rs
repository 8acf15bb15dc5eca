//! The clusters that use a store, as its owner record names them, and what follows from a move.
//!
//! A cluster can have the current fencing token although it runs on copied disks or on other hosts
//! than the brokers that wrote the token. Nothing shows whether it is the same cluster after a
//! move, or a copy whose original is stopped or out of reach. So it may upload, which takes nothing
//! from the original, but it deletes nothing for a while. During that wait the record keeps the
//! original as the *other* cluster. docs/internals/store-ownership.md has the table of moves.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::record::FencingToken;
use barnabas_base::NodeId;

/// The most brokers of one cluster in the owner record, which has to stay below `OWNER_BYTES_MAX`.
/// Further brokers detect no move themselves, but obey a wait that one of these has recorded.
const BROKERS_MAX: usize = 32;

/// Hashes that identify the disk and the host of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprint {
    /// The id of its metadata directory. A copy has the same id, and an empty disk gets a new one.
    pub(super) directory: u32,
    /// The inode and creation time of `meta.properties` there, which differ in a copy.
    pub(super) files: u32,
    /// The host that it advertises to other brokers.
    pub(super) host: u32,
}

/// A running broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Broker {
    pub(super) node: NodeId,
    pub(super) fingerprint: Fingerprint,
}

type Brokers = BTreeMap<NodeId, Fingerprint>;

/// The one or two clusters that use a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clusters {
    /// The brokers of the cluster that wrote the current token.
    pub(super) brokers: Brokers,
    pub other: Option<OtherCluster>,
}

/// A cluster that lacks the current token, but may still rely on the objects in the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OtherCluster {
    /// The last token that it has.
    pub token: FencingToken,
    pub(super) brokers: Brokers,
    /// When the wait for it began.
    pub since_ms: i64,
    /// Whether it has run since then, or a third cluster has. That proves that the owner is not the
    /// only cluster.
    pub has_returned: bool,
    /// Whether a third cluster may need the store: this one has displaced an earlier other cluster
    /// whose wait was not over, a broker has moved back to its place, or a third one has
    /// [objected](Clusters::after_objection). A wait then goes on even if this one proves to be no
    /// separate cluster.
    follows_another: bool,
}

/// Why no object may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Sharing {
    #[error(
        "a broker runs on a copied disk or another machine. Unless another broker has stayed in its place, \
         the cluster keeps all objects for another {} (remote.log.storage.move.delay.ms) in case its \
         original returns. If the original is gone for good, run `barnabas tiered take-over`",
        barnabas_base::units::time(.left.as_secs_f64())
    )]
    Moved { left: Duration },
    #[error(
        "this cluster and a copy of it have both used the store, so it keeps all objects and saves \
         no backup. Stop one of them for good, and run `barnabas tiered take-over` for the other"
    )]
    Shared,
}

/// The cluster for which a broker waits if it finds that it has moved.
#[derive(Clone, Copy)]
pub(super) struct Original<'a> {
    /// The token and the clusters of the owner record when the broker started.
    pub(super) token: FencingToken,
    pub(super) clusters: &'a Clusters,
    /// When the broker first compared its fingerprint with the record.
    pub(super) found_ms: i64,
}

/// The present time, and `remote.log.storage.move.delay.ms`.
#[derive(Clone, Copy)]
pub struct Wait {
    pub(super) now_ms: i64,
    pub(super) delay_ms: i64,
}

impl Fingerprint {
    /// Whether this is the same data on other files or another host. A broker on an empty disk has
    /// not moved: it got all its data from the cluster that it is in.
    fn has_moved_from(self, recorded: Self) -> bool {
        self.directory == recorded.directory && self != recorded
    }

    fn differs_only_by_host(self, other: Self) -> bool {
        self.has_moved_from(other) && self.files == other.files
    }
}

impl Clusters {
    /// Why no object may be deleted now, or `None` if only one cluster needs the store.
    pub fn sharing(&self, wait: Wait) -> Option<Sharing> {
        let other = self.other.as_ref()?;
        if other.has_returned {
            return Some(Sharing::Shared);
        }
        let passed_ms = wait.now_ms.saturating_sub(other.since_ms).max(0);
        let left = Duration::from_millis(wait.delay_ms.saturating_sub(passed_ms).try_into().ok()?);
        (!left.is_zero()).then_some(Sharing::Moved { left })
    }

    /// The clusters after a check by a broker that has the current token. `original` is `None` if
    /// no cluster can need the store even if the broker has moved.
    pub(super) fn with_broker(
        &self,
        broker: Broker,
        original: Option<Original<'_>>,
        wait: Wait,
        registered: &[NodeId],
    ) -> Self {
        let mut next = self.clone();
        if self.sharing(wait).is_none() {
            next.other = None;
        }
        let recorded = self.brokers.get(&broker.node).copied();
        let moved_from = recorded.filter(|it| broker.fingerprint.has_moved_from(*it));
        // A broker that has moved back to the original's place may run on a snapshot of the waiting
        // cluster. From its next check on it looks like one that has stayed, so the flag must keep
        // it from ending the wait.
        if let Some(other) = &mut next.other
            && moved_from.is_some()
            && other.is_disproved_by(broker)
        {
            other.follows_another = true;
        }
        if let Some(mut same) = next.other.take_if(|it| it.is_disproved_by(broker)) {
            // Where both have an entry for a node, that of the moved broker is the newer one.
            same.brokers.append(&mut next.brokers);
            next.brokers = same.brokers;
        } else if let Some(recorded) = moved_from {
            let is_copy = recorded.files != broker.fingerprint.files;
            let begins_wait = wait.delay_ms > 0 && self.may_begin_wait(is_copy);
            if let Some(original) = original.filter(|_| begins_wait) {
                next.begin_wait(original);
            } else if next.other.is_none() {
                // This move needs no wait. The other brokers have probably moved too, and would
                // each begin one if they found their former fingerprints.
                next.brokers.clear();
            }
        }
        next.brokers.insert(broker.node, broker.fingerprint);
        if next.brokers.len() > BROKERS_MAX {
            next.brokers.retain(|id, _| registered.contains(id));
            next.brokers = next.brokers.into_iter().take(BROKERS_MAX).collect();
        }
        next
    }

    /// While the record has another cluster, only a further copy of the disks begins a new wait. If
    /// a new host did, a broker whose host changes at each start might never delete. And a shared
    /// store stays shared, since a wait would end by itself.
    fn may_begin_wait(&self, is_copy: bool) -> bool {
        match &self.other {
            None => true,
            Some(other) => is_copy && !other.has_returned,
        }
    }

    fn begin_wait(&mut self, original: Original<'_>) {
        let brokers = original.clusters.brokers.clone();
        // Entries that were added since this broker started are of its own cluster, and stay.
        self.brokers.retain(|id, it| brokers.get(id) != Some(it));
        self.other = Some(OtherCluster {
            token: original.token,
            brokers,
            since_ms: original.found_ms,
            has_returned: false,
            follows_another: self.other.is_some(),
        });
    }

    /// The clusters after the two have changed roles, or `None` unless this broker is in the other
    /// one. `current` is the token in the record, which the broker lacks.
    pub(super) fn after_return(&self, broker: Broker, current: FencingToken) -> Option<Self> {
        let other = self.other.as_ref().filter(|it| it.has_broker(broker))?;
        Some(Self {
            brokers: other.brokers.clone(),
            other: Some(OtherCluster {
                token: current,
                brokers: self.brokers.clone(),
                since_ms: other.since_ms,
                has_returned: true,
                follows_another: false,
            }),
        })
    }

    /// The clusters after a fenced broker has objected to the end of a wait, or `None` if it has no
    /// reason to. `has_token_of_other` is whether its cluster has the last token of `other`.
    ///
    /// The record has room for two clusters, so it drops one if the waiting cluster moves again.
    /// That one cannot return, but it still needs its objects. It therefore marks the store as
    /// shared, which stops all deletions until an operator decides. Two clusters can be dropped:
    ///
    /// - After a second copy of the disks, it is the first original. The record keeps nothing by
    ///   which to recognize it, so every fenced broker objects.
    /// - After a change of hosts alone, it is the waiting cluster on its former hosts. The record
    ///   has its files with other hosts. That is also true of an old snapshot, which must not stop
    ///   the deletions after an ordinary move, but such a snapshot lacks the token of the original.
    pub(super) fn after_objection(&self, broker: Broker, has_token_of_other: bool) -> Option<Self> {
        let mut next = self.clone();
        let other = next.other.as_mut().filter(|it| !it.has_returned)?;
        let recorded = self.brokers.get(&broker.node);
        let is_on_former_host = has_token_of_other
            && recorded.is_some_and(|it| it.differs_only_by_host(broker.fingerprint));
        if !other.follows_another && !is_on_former_host {
            return None;
        }
        other.has_returned = true;
        other.follows_another = true;
        Some(next)
    }

    /// The clusters after an operator has given the store to the cluster for which `has_token`
    /// answers. Its fingerprints are kept if the record has them, so that a copy of it is detected
    /// even before its brokers check the record again.
    pub fn after_take_over(
        &self,
        current: Option<FencingToken>,
        has_token: &dyn Fn(FencingToken) -> bool,
    ) -> Self {
        let brokers = match &self.other {
            _ if current.is_some_and(has_token) => self.brokers.clone(),
            Some(other) if other.has_itself_returned() && has_token(other.token) => {
                other.brokers.clone()
            }
            Some(_) | None => Brokers::new(),
        };
        Self {
            brokers,
            other: None,
        }
    }

    /// Whether a broker with these very files is in the cluster that wrote the current token.
    pub fn has_files_of(&self, fingerprint: Fingerprint) -> bool {
        let mut recorded = self.brokers.values();
        recorded.any(|it| it.directory == fingerprint.directory && it.files == fingerprint.files)
    }

    /// Parses the fields of an owner record. Those of older releases name no clusters.
    pub(super) fn parse(fields: &Value) -> Option<Self> {
        let other = match fields.get("other") {
            None => None,
            Some(other) => Some(OtherCluster {
                token: FencingToken::parse(&other["mark"])?,
                brokers: parse_brokers(&other["brokers"])?,
                since_ms: other["since_ms"].as_i64()?,
                has_returned: other["has_returned"].as_bool()?,
                follows_another: other["follows_another"].as_bool()?,
            }),
        };
        let brokers = parse_brokers(&fields["brokers"])?;
        Some(Self { brokers, other })
    }

    pub(super) fn add_to(&self, fields: &mut Value) {
        if !self.brokers.is_empty() {
            fields["brokers"] = brokers_to_json(&self.brokers);
        }
        if let Some(other) = &self.other {
            fields["other"] = json!({
                "mark": other.token.to_json(),
                "brokers": brokers_to_json(&other.brokers),
                "since_ms": other.since_ms,
                "has_returned": other.has_returned,
                "follows_another": other.follows_another,
            });
        }
    }
}

impl OtherCluster {
    /// Whether the record shows that it has run since the wait began. An objection does not, since
    /// it comes from a third cluster.
    pub fn has_itself_returned(&self) -> bool {
        self.has_returned && !self.follows_another
    }

    fn has_broker(&self, broker: Broker) -> bool {
        self.brokers.get(&broker.node) == Some(&broker.fingerprint)
    }

    /// Whether a broker that has the current token shows that this is no separate cluster. It does
    /// if it is one of this cluster's own, on the same disk and host: it can have got the token
    /// only by sharing a topic with the moved brokers, so just a part of one cluster has moved.
    fn is_disproved_by(&self, broker: Broker) -> bool {
        !self.has_returned && !self.follows_another && self.has_broker(broker)
    }
}

fn parse_brokers(brokers: &Value) -> Option<Brokers> {
    if brokers.is_null() {
        return Some(Brokers::new());
    }
    let entries = brokers.as_object()?.iter();
    entries
        .map(|(id, hashes)| Some((NodeId(id.parse().ok()?), parse_fingerprint(hashes)?)))
        .collect()
}

fn parse_fingerprint(hashes: &Value) -> Option<Fingerprint> {
    let hash = |index: usize| u32::try_from(hashes[index].as_u64()?).ok();
    Some(Fingerprint {
        directory: hash(0)?,
        files: hash(1)?,
        host: hash(2)?,
    })
}

fn brokers_to_json(brokers: &Brokers) -> Value {
    let mut fields = Map::new();
    for (id, it) in brokers {
        fields.insert(id.to_string(), json!([it.directory, it.files, it.host]));
    }
    Value::Object(fields)
}
