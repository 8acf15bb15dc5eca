//! Decides what a cluster may do that has the last mark of its store, but runs on copied disks or on
//! other machines than the brokers that have written it (rule 7).
//!
//! Nothing shows whether that is the cluster after a move, or a copy whose original is stopped or out of
//! reach. So it may upload, which takes nothing from the original, but it deletes nothing for a while.
//! The owner object keeps the original as the *other* cluster:
//!
//! ```text
//!         a broker is elsewhere            the other cluster returns
//! alone ─────────────────────────> moved ─────────────────────────────> shared
//!   ^                                │                                     │
//!   ├────────────────────────────────┘ the delay ends, or a broker of      │
//!   │                                  the cluster has stayed in its place │
//!   └──────────────────────────────────────────────────────────────────────┘ an operator takes over
//! ```

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::owner::FencingToken;
use barnabas_base::NodeId;
use barnabas_base::murmur2::murmur2;
use barnabas_config::BrokerConfig;
use barnabas_log::layout::{META_PROPERTIES, MetaProperties};
use barnabas_os::clock;
use barnabas_os::disk::Disk;

/// All releases read only the first 4096 bytes of the owner object. Further brokers follow the
/// decisions of these.
const BROKERS_MAX: usize = 32;

/// Where a broker runs, as hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// The id of its metadata directory. A copy repeats that, and a new disk does not.
    directory: u32,
    /// The identity of a file in that directory, which a copy does not repeat.
    files: u32,
    host: u32,
}

type Brokers = BTreeMap<NodeId, Fingerprint>;

/// The places of the brokers that use a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clusters {
    /// The cluster that has written the last mark.
    brokers: Brokers,
    pub other: Option<OtherCluster>,
}

/// A cluster that may still rely on the objects in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCluster {
    /// Its last mark.
    pub token: FencingToken,
    brokers: Brokers,
    /// When the two have parted.
    pub since_ms: i64,
    /// Whether both have run since then, which proves that there are two.
    pub has_returned: bool,
    /// Whether it has replaced an earlier one, for whose sake no broker that has stayed ends the wait.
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
        "this cluster and a copy of it have both used the store, so it keeps all objects. Stop one of \
         them for good, and run `barnabas tiered take-over` for the other"
    )]
    Shared,
}

/// The store before a broker, and the cluster with it, may have moved.
#[derive(Clone, Copy)]
pub(crate) struct Former<'a> {
    pub(crate) token: FencingToken,
    pub(crate) clusters: &'a Clusters,
    /// When the broker has first compared itself with them.
    pub(crate) found_ms: i64,
}

/// The present time, and `remote.log.storage.move.delay.ms`.
#[derive(Clone, Copy)]
pub struct Wait {
    now_ms: i64,
    delay_ms: i64,
}

impl Wait {
    pub fn now(config: &BrokerConfig) -> Self {
        Self {
            now_ms: clock::wall_ms(),
            delay_ms: config.remote_log_storage_move_delay_ms,
        }
    }
}

impl Fingerprint {
    /// Blocks on disk I/O.
    pub fn find(metadata_dir: &Path, host: &str) -> Result<Self, String> {
        let file = metadata_dir.join(META_PROPERTIES);
        let files = Disk.file_identity(&file);
        let files = files.map_err(|why| format!("{} cannot be read: {why}", file.display()))?;
        let properties = MetaProperties::read(Disk, metadata_dir).map_err(|it| it.to_string())?;
        let directory = properties.and_then(|it| it.directory_id);
        Ok(Self {
            directory: directory.map_or(0, |it| murmur2(&it.0.0)),
            files: murmur2(&files.to_be_bytes()),
            host: murmur2(host.as_bytes()),
        })
    }

    fn has_moved_from(self, former: Self) -> bool {
        self.directory == former.directory && self != former
    }
}

impl Clusters {
    pub fn sharing(&self, wait: Wait) -> Option<Sharing> {
        let other = self.other.as_ref()?;
        if other.has_returned {
            return Some(Sharing::Shared);
        }
        let passed_ms = wait.now_ms.saturating_sub(other.since_ms).max(0);
        let left = Duration::from_millis(wait.delay_ms.saturating_sub(passed_ms).try_into().ok()?);
        (!left.is_zero()).then_some(Sharing::Moved { left })
    }

    /// The places with a broker of the cluster that has written the last mark. Without `former`, no
    /// original needs the store.
    pub(crate) fn with_broker(
        &self,
        (node, fingerprint): (NodeId, Fingerprint),
        former: Option<Former<'_>>,
        wait: Wait,
        is_registered: &dyn Fn(NodeId) -> bool,
    ) -> Self {
        let mut next = self.clone();
        next.other.take_if(|_| self.sharing(wait).is_none());
        let has_stayed = |it: &mut OtherCluster| {
            !it.has_returned && !it.follows_another && it.has_broker(node, fingerprint)
        };
        let left = self
            .brokers
            .get(&node)
            .filter(|it| fingerprint.has_moved_from(**it));
        if let Some(mut same) = next.other.take_if(has_stayed) {
            same.brokers.append(&mut next.brokers);
            next.brokers = same.brokers;
        } else if let Some(left) = left {
            // A node whose host changes at each start must delete at times, so only a further copy
            // begins a new wait where one has been running.
            let is_copy = left.files != fingerprint.files;
            let begins = self
                .other
                .as_ref()
                .is_none_or(|it| is_copy && !it.has_returned);
            if let Some(former) = former.filter(|_| begins && wait.delay_ms > 0) {
                let brokers = former.clusters.brokers.clone();
                next.brokers.retain(|id, it| brokers.get(id) != Some(it));
                next.other = Some(OtherCluster {
                    token: former.token,
                    brokers,
                    since_ms: former.found_ms,
                    has_returned: false,
                    follows_another: next.other.is_some(),
                });
            } else if next.other.is_none() {
                // The other brokers would find the same move.
                next.brokers.clear();
            }
        }
        next.brokers.insert(node, fingerprint);
        if next.brokers.len() > BROKERS_MAX {
            next.brokers.retain(|id, _| is_registered(*id));
            next.brokers = next.brokers.into_iter().take(BROKERS_MAX).collect();
        }
        next
    }

    /// The places after the two clusters have changed roles, if this broker is of the other one.
    pub(crate) fn after_return(
        &self,
        (node, fingerprint): (NodeId, Fingerprint),
        last: FencingToken,
    ) -> Option<Self> {
        let other = self
            .other
            .as_ref()
            .filter(|it| it.has_broker(node, fingerprint))?;
        Some(Self {
            brokers: other.brokers.clone(),
            other: Some(OtherCluster {
                token: last,
                brokers: self.brokers.clone(),
                since_ms: other.since_ms,
                has_returned: true,
                follows_another: false,
            }),
        })
    }

    /// The places of the only cluster that remains, whose list has some of the marks.
    pub fn after_take_over(
        &self,
        last: Option<FencingToken>,
        has_token: &dyn Fn(FencingToken) -> bool,
    ) -> Self {
        let other = self
            .other
            .as_ref()
            .filter(|it| it.has_returned && has_token(it.token));
        let brokers = match other {
            _ if last.is_some_and(has_token) => self.brokers.clone(),
            Some(other) => other.brokers.clone(),
            None => Brokers::new(),
        };
        Self {
            brokers,
            other: None,
        }
    }

    /// Whether a broker with these very files is in the cluster that has written the last mark.
    pub fn has_files_of(&self, fingerprint: Fingerprint) -> bool {
        let mut named = self.brokers.values();
        named.any(|it| (it.directory, it.files) == (fingerprint.directory, fingerprint.files))
    }

    /// Takes them from the fields of an owner object, which may have none.
    pub(crate) fn parse(fields: &Value) -> Option<Self> {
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

    pub(crate) fn add_to(&self, fields: &mut Value) {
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
    fn has_broker(&self, node: NodeId, fingerprint: Fingerprint) -> bool {
        self.brokers.get(&node) == Some(&fingerprint)
    }
}

fn parse_brokers(brokers: &Value) -> Option<Brokers> {
    if brokers.is_null() {
        return Some(Brokers::new());
    }
    let hash = |value: &Value| u32::try_from(value.as_u64()?).ok();
    let broker = |(id, fingerprint): (&String, &Value)| {
        let fingerprint = Fingerprint {
            directory: hash(&fingerprint[0])?,
            files: hash(&fingerprint[1])?,
            host: hash(&fingerprint[2])?,
        };
        Some((NodeId(id.parse().ok()?), fingerprint))
    };
    brokers.as_object()?.iter().map(broker).collect()
}

fn brokers_to_json(brokers: &Brokers) -> Value {
    let broker = |(id, it): (&NodeId, &Fingerprint)| {
        (id.to_string(), json!([it.directory, it.files, it.host]))
    };
    Value::Object(Map::from_iter(brokers.iter().map(broker)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owner::record::{OWNER_BYTES_MAX, Owner, Usage};
    use barnabas_base::{TopicId, Uuid};

    const DELAY_MS: i64 = 1000;
    const HOME: u32 = 1;
    const AWAY: u32 = 2;

    /// The places in an owner object, the number of its marks, and the time.
    #[derive(Default)]
    struct Story {
        clusters: Clusters,
        tokens: i64,
        now_ms: i64,
    }

    fn broker(node: i32, files: u32) -> (NodeId, Fingerprint) {
        let directory = node.unsigned_abs();
        let host = u32::MAX;
        (
            NodeId(node),
            Fingerprint {
                directory,
                files,
                host,
            },
        )
    }

    fn on_host((node, fingerprint): (NodeId, Fingerprint), host: u32) -> (NodeId, Fingerprint) {
        (
            node,
            Fingerprint {
                host,
                ..fingerprint
            },
        )
    }

    fn token(offset: i64) -> FencingToken {
        FencingToken {
            topic_id: TopicId(Uuid::ONE),
            offset,
            id: Uuid([2; 16]),
            written_ms: i64::MAX,
        }
    }

    impl Story {
        fn of_three_brokers() -> Self {
            let mut story = Self::default();
            (1..=3).for_each(|node| story.tokens(broker(node, HOME)));
            assert_eq!(story.sharing(), None);
            story
        }

        fn wait(&self) -> Wait {
            let now_ms = self.now_ms;
            let delay_ms = DELAY_MS;
            Wait { now_ms, delay_ms }
        }

        fn tokens(&mut self, broker: (NodeId, Fingerprint)) {
            self.marks_after(broker, (&self.clusters.clone(), self.tokens));
        }

        /// A broker writes its mark that has found these places and this mark at its start.
        fn marks_after(
            &mut self,
            broker: (NodeId, Fingerprint),
            (clusters, offset): (&Clusters, i64),
        ) {
            let former = Some(Former {
                token: token(offset),
                clusters,
                found_ms: self.now_ms,
            });
            self.stores(
                self.clusters
                    .with_broker(broker, former, self.wait(), &|it| it.0 != 2),
            );
        }

        fn returns(&mut self, broker: (NodeId, Fingerprint)) -> bool {
            let clusters = self.clusters.after_return(broker, token(self.tokens));
            clusters.map(|it| self.stores(it)).is_some()
        }

        fn stores(&mut self, clusters: Clusters) {
            let mut fields = json!({});
            clusters.add_to(&mut fields);
            assert_eq!(Clusters::parse(&fields).as_ref(), Some(&clusters));
            self.clusters = clusters;
            self.tokens = self.tokens + 1;
        }

        fn sharing(&self) -> Option<Sharing> {
            self.clusters.sharing(self.wait())
        }
    }

    fn moved(left_ms: u64) -> Option<Sharing> {
        let left = Duration::from_millis(left_ms);
        Some(Sharing::Moved { left })
    }

    #[test]
    fn a_moved_cluster_waits_and_then_forgets_its_original() {
        let mut story = Story::of_three_brokers();
        (1..=3).for_each(|node| story.tokens(broker(node, AWAY)));
        assert_eq!(story.sharing(), moved(1000));
        assert_eq!(story.clusters.other.as_ref().unwrap().token, token(3));
        story.now_ms = 1000;
        story.tokens(broker(2, AWAY));
        assert_eq!(story.sharing(), None);
        assert!(!story.returns(broker(1, HOME)));
    }

    #[test]
    fn a_cluster_whose_hosts_keep_changing_deletes_after_each_wait() {
        let mut story = Story::of_three_brokers();
        for (now_ms, sharing) in [(0, moved(1000)), (600, moved(400)), (1200, None)] {
            story.now_ms = now_ms.into();
            (1..=3).for_each(|node| story.tokens(on_host(broker(node, HOME), now_ms)));
            assert_eq!(story.sharing(), sharing);
        }
    }

    #[test]
    fn a_copy_of_a_moved_cluster_waits_for_that_one() {
        let mut story = Story::of_three_brokers();
        story.tokens(broker(1, AWAY));
        story.now_ms = 900;
        story.tokens(broker(1, AWAY + 1));
        assert_eq!(story.sharing(), moved(1000));
        assert!(story.returns(broker(1, AWAY)));
    }

    #[test]
    fn the_move_of_one_broker_does_not_end_the_wait_of_a_copy() {
        let mut story = Story::of_three_brokers();
        (1..=3).for_each(|node| story.tokens(broker(node, AWAY)));
        story.tokens(broker(1, AWAY + 1));
        story.tokens(broker(2, AWAY));
        assert_eq!(story.sharing(), moved(1000));
    }

    #[test]
    fn a_new_broker_of_a_copy_does_not_count_as_one_that_has_stayed() {
        let mut story = Story::of_three_brokers();
        let at_start = story.clusters.clone();
        story.tokens(broker(4, AWAY));
        story.marks_after(broker(1, AWAY), (&at_start, 3));
        story.tokens(broker(4, AWAY));
        assert_eq!(story.sharing(), moved(1000));
        assert_eq!(story.clusters.other.as_ref().unwrap().token, token(3));
    }

    #[test]
    fn a_take_over_keeps_the_places_of_the_cluster_that_remains() {
        let mut story = Story::of_three_brokers();
        story.tokens(broker(1, AWAY));
        story.returns(broker(1, HOME));
        let remaining = |own: i64| {
            let clusters = story
                .clusters
                .after_take_over(Some(token(5)), &|it| it.offset == own);
            [HOME, AWAY].map(|it| clusters.brokers.get(&NodeId(1)) == Some(&broker(1, it).1))
        };
        assert_eq!(
            [5, 4, 3].map(remaining),
            [[true, false], [false, true], [false, false]]
        );
    }

    #[test]
    fn a_broker_that_has_stayed_ends_the_wait() {
        let mut story = Story::of_three_brokers();
        story.tokens(broker(1, AWAY));
        assert_eq!(story.sharing(), moved(1000));
        for (node, site) in [(3, HOME), (1, AWAY), (2, HOME)] {
            story.tokens(broker(node, site));
            assert_eq!(story.sharing(), None);
        }
        story.tokens(broker(2, AWAY));
        assert_eq!(story.sharing(), moved(1000));
    }

    #[test]
    fn a_new_disk_or_broker_is_no_move() {
        let mut story = Story::of_three_brokers();
        story.tokens((NodeId(1), broker(7, AWAY).1));
        story.tokens(broker(4, AWAY));
        assert_eq!(story.sharing(), None);
    }

    #[test]
    fn two_clusters_share_a_store_for_ever_once_the_original_has_returned() {
        let mut story = Story::of_three_brokers();
        story.tokens(broker(1, AWAY));
        assert!(!story.returns(broker(1, AWAY + 1)));
        assert!(story.returns(broker(2, HOME)));
        story.now_ms = i64::MAX;
        story.tokens(broker(1, HOME));
        assert!(story.returns(broker(1, AWAY)));
        story.tokens(broker(2, AWAY));
        assert_eq!(story.sharing(), Some(Sharing::Shared));
    }

    #[test]
    fn the_owner_object_of_a_large_cluster_can_be_read() {
        let mut story = Story::default();
        story.tokens(broker(2, HOME));
        for site in [u32::MAX, u32::MAX - 1] {
            (i32::MAX - 100..i32::MAX).for_each(|node| story.tokens(broker(node, site)));
        }
        let other = story.clusters.other.as_ref().unwrap();
        assert!(!other.brokers.contains_key(&NodeId(2)));
        let mut owner = Owner::new(&"c".repeat(255), Uuid::ONE, Usage::InUse(token(i64::MAX)));
        owner.clusters = story.clusters;
        assert!((owner.to_json().len() as u64) < OWNER_BYTES_MAX);
    }
}
