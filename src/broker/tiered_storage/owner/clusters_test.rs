//! Stories of the clusters in an owner record.

use std::time::Duration;

use serde_json::json;

use super::clusters::{Broker, Clusters, Fingerprint, Original, Sharing, Wait};
use super::record::{FencingToken, OWNER_BYTES_MAX, Owner, Usage};
use barnabas_base::{NodeId, TopicId, Uuid};

const DELAY_MS: i64 = 1000;
const HOME: u32 = 1;
const AWAY: u32 = 2;

/// The clusters in an owner record, the number of tokens so far, and the time.
#[derive(Default)]
struct Story {
    clusters: Clusters,
    tokens: i64,
    now_ms: i64,
}

fn broker(node: i32, files: u32) -> Broker {
    let fingerprint = Fingerprint {
        directory: node.unsigned_abs(),
        files,
        host: u32::MAX,
    };
    let node = NodeId(node);
    Broker { node, fingerprint }
}

fn on_host(mut broker: Broker, host: u32) -> Broker {
    broker.fingerprint.host = host;
    broker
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
        (1..=3).for_each(|node| story.renews(broker(node, HOME)));
        assert_eq!(story.sharing(), None);
        story
    }

    fn wait(&self) -> Wait {
        let now_ms = self.now_ms;
        let delay_ms = DELAY_MS;
        Wait { now_ms, delay_ms }
    }

    fn renews(&mut self, broker: Broker) {
        self.renews_after(broker, &self.clusters.clone(), self.tokens);
    }

    /// A broker renews the token. At its start, the record had these clusters and this token.
    fn renews_after(&mut self, broker: Broker, clusters: &Clusters, offset: i64) {
        let original = Some(Original {
            token: token(offset),
            clusters,
            found_ms: self.now_ms,
        });
        // Node 2 has left the cluster, which matters only once the record is full.
        let all = self.clusters.brokers.keys().copied().chain([broker.node]);
        let registered = Vec::from_iter(all.filter(|it| *it != NodeId(2)));
        let next = self
            .clusters
            .with_broker(broker, original, self.wait(), &registered);
        self.stores(next);
    }

    fn returns(&mut self, broker: Broker) -> bool {
        let clusters = self.clusters.after_return(broker, token(self.tokens));
        clusters.map(|it| self.stores(it)).is_some()
    }

    fn stores(&mut self, clusters: Clusters) {
        let mut fields = json!({});
        clusters.add_to(&mut fields);
        assert_eq!(Clusters::parse(&fields).as_ref(), Some(&clusters));
        self.clusters = clusters;
        self.tokens += 1;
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
    (1..=3).for_each(|node| story.renews(broker(node, AWAY)));
    assert_eq!(story.sharing(), moved(1000));
    assert_eq!(story.clusters.other.as_ref().unwrap().token, token(3));
    story.now_ms = 1000;
    story.renews(broker(2, AWAY));
    assert_eq!(story.sharing(), None);
    assert!(!story.returns(broker(1, HOME)));
}

#[test]
fn a_cluster_whose_hosts_keep_changing_deletes_after_each_wait() {
    let mut story = Story::of_three_brokers();
    for (now_ms, sharing) in [(0, moved(1000)), (600, moved(400)), (1200, None)] {
        story.now_ms = now_ms.into();
        (1..=3).for_each(|node| story.renews(on_host(broker(node, HOME), now_ms)));
        assert_eq!(story.sharing(), sharing);
    }
}

#[test]
fn a_copy_of_a_moved_cluster_waits_for_that_one() {
    let mut story = Story::of_three_brokers();
    story.renews(broker(1, AWAY));
    story.now_ms = 900;
    story.renews(broker(1, AWAY + 1));
    assert_eq!(story.sharing(), moved(1000));
    assert!(story.returns(broker(1, AWAY)));
}

#[test]
fn the_move_of_one_broker_does_not_end_the_wait_of_a_copy() {
    let mut story = Story::of_three_brokers();
    (1..=3).for_each(|node| story.renews(broker(node, AWAY)));
    story.renews(broker(1, AWAY + 1));
    story.renews(broker(2, AWAY));
    assert_eq!(story.sharing(), moved(1000));
}

#[test]
fn a_new_broker_of_a_copy_does_not_count_as_one_that_has_stayed() {
    let mut story = Story::of_three_brokers();
    let at_start = story.clusters.clone();
    story.renews(broker(4, AWAY));
    story.renews_after(broker(1, AWAY), &at_start, 3);
    story.renews(broker(4, AWAY));
    assert_eq!(story.sharing(), moved(1000));
    assert_eq!(story.clusters.other.as_ref().unwrap().token, token(3));
}

#[test]
fn a_take_over_keeps_the_fingerprints_of_the_cluster_that_remains() {
    let mut story = Story::of_three_brokers();
    story.renews(broker(1, AWAY));
    story.returns(broker(1, HOME));
    let remaining = |own: i64| {
        let clusters = story
            .clusters
            .after_take_over(Some(token(5)), &|it| it.offset == own);
        [HOME, AWAY].map(|it| clusters.brokers.get(&NodeId(1)) == Some(&broker(1, it).fingerprint))
    };
    assert_eq!(
        [5, 4, 3].map(remaining),
        [[true, false], [false, true], [false, false]]
    );
}

#[test]
fn a_broker_that_has_stayed_ends_the_wait() {
    let mut story = Story::of_three_brokers();
    story.renews(broker(1, AWAY));
    assert_eq!(story.sharing(), moved(1000));
    for (node, site) in [(3, HOME), (1, AWAY), (2, HOME)] {
        story.renews(broker(node, site));
        assert_eq!(story.sharing(), None);
    }
    story.renews(broker(2, AWAY));
    assert_eq!(story.sharing(), moved(1000));
}

#[test]
fn a_new_disk_or_broker_is_no_move() {
    let mut story = Story::of_three_brokers();
    story.renews(Broker {
        node: NodeId(1),
        ..broker(7, AWAY)
    });
    story.renews(broker(4, AWAY));
    assert_eq!(story.sharing(), None);
}

#[test]
fn two_clusters_share_a_store_for_ever_once_the_original_has_returned() {
    let mut story = Story::of_three_brokers();
    story.renews(broker(1, AWAY));
    assert!(!story.returns(broker(1, AWAY + 1)));
    assert!(story.returns(broker(2, HOME)));
    story.now_ms = i64::MAX;
    story.renews(broker(1, HOME));
    assert!(story.returns(broker(1, AWAY)));
    story.renews(broker(2, AWAY));
    assert_eq!(story.sharing(), Some(Sharing::Shared));
}

#[test]
fn a_broker_that_seems_to_have_stayed_does_not_end_the_sharing() {
    let mut story = Story::of_three_brokers();
    story.renews(broker(1, AWAY));
    assert!(story.returns(broker(1, HOME)));
    story.renews(broker(1, AWAY));
    assert_eq!(story.sharing(), Some(Sharing::Shared));
}

#[test]
fn the_owner_record_of_a_large_cluster_can_be_read() {
    let mut story = Story::default();
    story.renews(broker(2, HOME));
    for site in [u32::MAX, u32::MAX - 1] {
        (i32::MAX - 100..i32::MAX).for_each(|node| story.renews(broker(node, site)));
    }
    let other = story.clusters.other.as_ref().unwrap();
    assert!(!other.brokers.contains_key(&NodeId(2)));
    let mut owner = Owner::new(&"c".repeat(255), Uuid::ONE, Usage::InUse(token(i64::MAX)));
    owner.clusters = story.clusters;
    assert!((owner.to_json().len() as u64) < OWNER_BYTES_MAX);
}
